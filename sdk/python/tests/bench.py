"""Compares the processor time that a step costs its caller with that of a JSON log line."""

import json
import socket
import tempfile
import time
from collections.abc import Callable
from datetime import datetime, timezone
from functools import partial

from spex_client import Spex

CALLS = 50_000
DATA = {"amount": 1250}


def micros(call: Callable[[str], object]) -> float:
    before = time.thread_time()
    for i in range(CALLS):
        call(f"order-{i}")
    return (time.thread_time() - before) / CALLS * 1e6


def log_line(id: str) -> str:
    return json.dumps({"time": datetime.now(timezone.utc).isoformat(), "id": id, "action": "pay", "data": DATA})


with (
    tempfile.TemporaryDirectory() as root,
    open(f"{root}/log", "a") as file,
    socket.create_server(("127.0.0.1", 0)) as silent,
):
    log = micros(lambda id: print(log_line(id), file=file, flush=True))
    print(f"log line: {log:.1f} µs")
    for directory in (root, ""):
        spex = Spex(f"http://127.0.0.1:{silent.getsockname()[1]}", directory=directory, on_error=lambda _: None)
        step = micros(partial(spex.step, action="pay", data=DATA))
        print(f"step in {'a directory' if directory else 'memory'}: {step:.1f} µs, {step / log:.1f} log lines")
        spex.close(0)
