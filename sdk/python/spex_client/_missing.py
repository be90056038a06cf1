"""The names of dropped steps, with which Spex marks their instances. A name is a MissingStep with its namespace."""

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from ._clock import timestamp
from ._encoding import BEGINNING
from ._signals import reraise_if_from_signal
from ._values import MAX_ID_BYTES, MAX_NAME_BYTES, is_name, text_or_empty, time_of

Name = dict[str, Any]

_NEGATIVE = re.compile(r"-[\d.]")


def name_of(step: Mapping[str, Any]) -> Name:
    """Name a step, however malformed. An unusable text is left empty, since it would cost the mark."""
    action = _usable(step.get("action"))
    if action == BEGINNING:  # no step may have it
        action = ""
    return {
        "namespace": step["namespace"],
        "id": _usable(step.get("id"), MAX_ID_BYTES),
        "action": BEGINNING if "begins" in step else action,
        "request_id": _usable(step.get("request_id")),
        "event_time": _time_of(step.get("event_time")),
        **_details_of(step),
    }


def name_of_refused(line: bytes, reason: str) -> Name | None:
    """Name a refused step if Spex may have set no mark for it."""
    step = json.loads(line)
    if reason == "SPECIFICATION_NOT_FOUND":
        step["begins"] = True  # also an adoption
    name = name_of(step)
    return name if name["action"] in ("", BEGINNING) else None


def request_of(lines: Iterable[bytes]) -> bytes:
    """Return the body of a request with some names. Without a count, Spex responds only once it has stored them."""
    steps: dict[str, list[Name]] = {}
    for name in map(json.loads, lines):
        steps.setdefault(name.pop("namespace"), []).append(name)
    return json.dumps({"dropped": [{"namespace": key, "steps": names} for key, names in steps.items()]}).encode()


def _details_of(step: Mapping[str, Any]) -> Name:
    details: Name = {}
    if "version" in step:
        details["version"] = step["version"]
    if any(map(_NEGATIVE.match, step.get("data", {}).values())):
        details["has_negative"] = True
    return details


def _usable(value: object, max_bytes: int = MAX_NAME_BYTES) -> str:
    result = text_or_empty(value)
    return result if is_name(result, max_bytes) else ""


def _time_of(value: object) -> str:
    try:
        return time_of(value)
    except Exception as error:
        reraise_if_from_signal(error)
        return timestamp()
