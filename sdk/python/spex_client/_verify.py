"""Judges an instance for a test."""

from contextlib import closing
from urllib.parse import quote

from ._transport import Transport
from ._types import SpexError

# The fields of an instance that fail a test if they are set.
FAULTS = ("broken_rules", "overdue_rules", "timed_out")


def faults_of(transport: Transport, namespace: str, id: str) -> list[str]:
    """Say what is wrong with an instance, or was not checked. Close the transport."""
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
    faults += [f"not checked: {reason['text']}" for reason in instance["not_checked"]["reasons"]]
    if not faults:
        return []
    explanations = [step["explanation"] for step in reversed(history["steps"]) if step["explanation"]]
    return faults + explanations
