"""Judges an instance for a test."""

from contextlib import closing
from typing import Any
from urllib.parse import quote

from ._transport import Transport
from ._types import SpexError

# The fields of an instance that fail a test if they are set.
FAULTS = ("broken_rules", "overdue_rules", "timed_out")
# The fields by which a server before v0.7.0 says that an instance was not checked.
OLDER_DOUBTS = ("unchecked_rules", "held", "lost", "order_unknown")


def faults_of(transport: Transport, namespace: str, id: str, gave_up: bool) -> list[str]:
    """Say what is wrong with an instance, or was not checked. Close the transport.

    `gave_up` says whether any step of the client was dropped or refused.
    """
    path = f"/v1/namespaces/{quote(namespace, safe='')}/instances/{quote(id, safe='')}"
    try:
        with closing(transport):
            history = transport.read(f"{path}/history?newest_first=true")
    except SpexError as error:
        return [error.message]
    instance = history["instance"]
    fields = [field for field in FAULTS if instance[field]]
    if instance["conformance"] != "ok":
        fields.insert(0, "conformance")
    faults = [f"{field}: {instance[field]}" for field in fields]
    not_checked = instance.get("not_checked")
    if not_checked is None:
        faults += _older_doubts(history, gave_up)
    else:
        faults += [f"not checked: {reason['text']}" for reason in not_checked["reasons"]]
    if not faults:
        return []
    explanations = [step["explanation"] for step in reversed(history["steps"]) if step["explanation"]]
    return faults + explanations


def _older_doubts(history: dict[str, Any], gave_up: bool) -> list[str]:
    """Say what was not checked, for a server before v0.7.0, which has no list of reasons."""
    instance = history["instance"]
    doubts = [f"{field}: {instance[field]}" for field in OLDER_DOUBTS if instance[field]]
    if instance.get("lacks_step"):
        missing = [f"{step['action'] or 'any action'} ({step['reason']})" for step in instance["missing_steps"]]
        doubts.append(f"a step is missing: {', '.join(missing) or 'it came too late to take its place'}")
    elif gave_up and "lacks_step" not in instance:
        doubts.append("a step is missing, and this server cannot tell of which instance: upgrade it")
    if any(step.get("kind") == "STEP_KIND_RESYNCED" for step in history["steps"]):
        doubts.append("its source had a gap, whose steps were not checked")
    return doubts
