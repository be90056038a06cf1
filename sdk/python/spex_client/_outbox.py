"""Makes the rows of a transactional outbox."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from ._context import sender_of
from ._encoding import add_options, to_json
from ._log import ErrorLog
from ._types import Id, RowOptions
from ._values import text_or_empty

if TYPE_CHECKING:
    from typing_extensions import Unpack

_errors = ErrorLog()


def outbox_row(
    id: Id,
    action: str = "",
    *,
    begins: str | None = None,
    service: str | None = None,
    release: str | None = None,
    replica: str | None = None,
    **options: Unpack[RowOptions],
) -> str:
    """Return the JSON of a step, to insert into the outbox in the transaction that takes the step.

    The function needs no client, and never raises. It leaves out an unusable field, and logs that once a minute.
    The relay keeps a row with an unusable id or action aside.

    Args:
        begins: The specification of an instance that begins. Give it in place of an action.
        service, release, replica: Who takes the step. Default: from OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES.
        options: Those of `Spex.step` and `Spex.begin`. By default, the table gives the request id and the time.
    """
    step: dict[str, Any] = {"id": text_or_empty(id)}
    if begins is not None:
        step.update(spec=text_or_empty(begins), begins=True)
    action = text_or_empty(action)
    if action:
        step["action"] = action
    sender = sender_of(service, release, replica)
    if sender:
        step["sender"] = sender
    losses = add_options(step, options, os.getenv("SPEX_NAMESPACE") or "default")
    error = _errors.error_for_losses(step["id"], losses) if losses else None
    if error:
        _errors.report(error)
    return to_json(step)
