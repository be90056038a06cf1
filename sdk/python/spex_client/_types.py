"""What callers give and get."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, Protocol, TypedDict
from uuid import UUID

Id = str | int | UUID
"""Another object is sent as its string form. So decode bytes first, or they become "b'...'"."""
HeaderValue = str | bytes | Sequence[str | bytes] | None


class Headers(Protocol):
    """The headers of any web framework, or a dict with names in lower case."""

    def get(self, name: str, /) -> object: ...


class EventOptions(TypedDict, total=False):
    """The details that steps and beginnings share."""

    state: str
    """The state afterwards. Default: the specification decides."""
    time: datetime | str
    """When it happened, also as text in RFC 3339. Without a zone it is local time. Default: now."""
    request_id: Id
    """Spex stores one step for each request id of an instance. Default: a new UUIDv7."""
    trace_id: str
    """Default: the trace of the active OpenTelemetry span, or of `headers`."""
    headers: Headers | Sequence[tuple[str | bytes, object]]
    """Those of the incoming message, for the trace in `traceparent` and the causes in `baggage`."""


class BeginOptions(EventOptions, total=False):
    """The details of a beginning."""

    meta: Mapping[str, object]
    """Values by which you can find the instance."""


class StepOptions(EventOptions, total=False):
    """The details of a step."""

    data: Mapping[str, object]
    """The values that rules read. Spex keeps their text, and None is no value. Decode bytes yourself.

    Malformed fields are left out, then the largest, until the rest fits the limits.
    """
    version: int
    """The version that the step gave the row of its instance. It orders steps, whatever their times say."""
    after: Sequence[Id]
    """The request ids of the steps that this step follows from. Only the last 16 count."""
    adopt: str
    """The specification with which Spex adopts the instance, if it began before you reported steps."""


class RowOptions(StepOptions, total=False):
    """The details of a row of the outbox."""

    meta: Mapping[str, object]
    """For a beginning: values by which you can find the instance."""


@dataclass(frozen=True)
class Verdict:
    """What Spex says about a step."""

    conformance: Literal["ok", "new", "pending", "unclear", "forbidden", "unchecked"]
    """A step is "pending" while it waits for its causes, and "unchecked" if Spex can neither pass nor forbid it."""
    explanation: str
    state: str
    revisable: bool
    """Whether a late step may still withdraw "forbidden"."""
    unchecked_rules: Sequence[str]


@dataclass(frozen=True)
class Stats:
    """How many entries wait for Spex, and how many steps and fields this process has dropped."""

    waiting: int
    dropped: int
    dropped_fields: int = 0


class SpexError(Exception):
    """A step has not reached Spex, or was refused.

    `reason` is one of the API, such as "INVALID_ARGUMENT", or "DROPPED", "DROPPED_FIELD", "DIRECTORY", "PROCESS"
    or "TIMEOUT".
    """

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.reason = reason
        self.message = message

    def __str__(self) -> str:
        return self.message
