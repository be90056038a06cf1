"""Where a step comes from: its sender, its trace and its causes."""

import asyncio
import os
import re
import socket
import sys
import threading
from contextlib import suppress
from typing import Any
from urllib.parse import quote, unquote

from ._signals import reraise_if_from_signal
from ._values import text

MAX_CAUSES = 16

_processes: dict[int, str] = {}


def _pairs(text: str, separator: str) -> list[tuple[str, str]]:
    parts = (pair.partition("=") for pair in text.split(separator))
    return [(name.strip(), value.strip()) for name, _, value in parts]


def sender_of(service: str | None, release: str | None, replica: str | None) -> dict[str, str]:
    """Complete a sender from the variables of OpenTelemetry."""
    attributes = {name: unquote(value) for name, value in _pairs(os.getenv("OTEL_RESOURCE_ATTRIBUTES", ""), ",")}
    service = _label(service) or os.getenv("OTEL_SERVICE_NAME") or attributes.get("service.name", "")
    release = _label(release) or attributes.get("service.version", "")
    replica = _label(replica)
    for name in ("service.instance.id", "k8s.pod.name", "host.name"):
        replica = replica or attributes.get(name)
    if not (service or release or replica):
        return {}
    return {"service": _label(service), "release": _label(release), "replica": _label(replica or socket.gethostname())}


def _label(value: object) -> str:
    """Return a part of a sender as valid text, since Spex would refuse every step otherwise."""
    try:
        return text(value or "").encode(errors="replace").decode()
    except Exception as error:
        reraise_if_from_signal(error)
        return ""


def this_process() -> str:
    """Return a name that only this process has, also after a fork. It is random: process ids repeat in containers."""
    pid = os.getpid()
    return _processes.get(pid) or _processes.setdefault(pid, os.urandom(4).hex())


def this_thread() -> str:
    """Return a name for the calling task, greenlet or thread, which takes its steps in turn.

    Another one gets the same name only after this one has ended, so their steps are in turn too.
    """
    try:
        return f"{this_process()}#{_running():x}"
    except Exception as error:  # a module is half imported, or a test has replaced it
        reraise_if_from_signal(error)
        return this_process()


def _running() -> int:
    loop = asyncio._get_running_loop()  # get_running_loop would raise outside of a loop, which is slow
    if loop is not None:
        task = asyncio.current_task(loop)
        return id(task) if task else int.from_bytes(os.urandom(8), "big")  # callbacks of a loop may race
    trio = sys.modules.get("trio")
    if trio:
        with suppress(RuntimeError):  # no task of trio runs
            return id(trio.lowlevel.current_task())
    greenlet = sys.modules.get("greenlet")
    return id(greenlet.getcurrent()) if greenlet else threading.get_ident()


def header_of(headers: object, name: str) -> str:
    """Return a header from a mapping or a list of pairs. Names and values may be bytes, and values may be lists."""
    source: Any = headers
    if hasattr(source, "get"):
        value = source.get(name)
        if value is None and type(source) is dict:
            value = source.get(name.encode())
    elif isinstance(source, list | tuple):
        value = [value for key, value in source if header_text(key).lower() == name]
    else:
        raise TypeError("give a mapping, or a list of pairs")
    return header_text(value)


def header_text(value: object) -> str:
    """Return the value of a header, which may be None, bytes or a list."""
    if isinstance(value, list | tuple):
        return ",".join(map(header_text, value))
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).decode(errors="replace")
    return "" if value is None else str(value)


def active_trace() -> str | None:
    """Return the trace of the active span of OpenTelemetry."""
    tracing = sys.modules.get("opentelemetry.trace")
    try:
        active = tracing.get_current_span().get_span_context().trace_id if tracing else 0
        return f"{active:032x}" if active else None
    except Exception as error:  # the module is half imported, or a test has replaced it
        reraise_if_from_signal(error)
        return None


def trace_of(traceparent: str) -> str | None:
    """Return the trace in a header."""
    match = re.match(r"..-(?!0{32})([0-9a-f]{32})-", traceparent)
    return match[1] if match else None


def _causes_in(baggage: str) -> list[tuple[str, str]]:
    """Return the instances and request ids in a baggage header, both percent-encoded."""
    members = [value.partition(";")[0] for name, value in _pairs(baggage, ",") if name == "spex"]
    return [pair for member in members for pair in _pairs(unquote(member), "&")]


def _instance(encoded: str) -> tuple[str, str]:
    namespace, _, id = encoded.rpartition("/")
    return unquote(namespace or "default"), unquote(id)


def causes_of(baggage: str, namespace: str, id: str) -> list[str]:
    """Return the causes that baggage names for an instance, without those for which Spex would refuse the step."""
    causes = _causes_in(baggage)
    requests = dict.fromkeys(unquote(request) for of, request in causes if _instance(of) == (namespace, id))
    return [request for request in requests if request.isprintable() and 0 < len(request.encode()) <= 128][:MAX_CAUSES]


def with_cause(baggage: str, namespace: str, id: str, request: str) -> str:
    """Return a baggage header in which a request replaces the causes of its instance. "" only removes them."""
    causes = [f"{quote(namespace, safe='')}/{quote(id, safe='')}={quote(request, safe='')}"] if id and request else []
    causes += [f"{of}={other}" for of, other in _causes_in(baggage) if _instance(of) != (namespace, id)]
    others = [member for member in baggage.split(",") if member.partition("=")[0].strip() not in ("", "spex")]
    own = ["spex=" + quote("&".join(causes[:MAX_CAUSES]), safe="")] if causes else []
    return ",".join(others + own)
