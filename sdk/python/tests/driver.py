"""Obeys the suite for all clients, test/e2e/clients_test.go: one line of JSON for each call and each answer."""

import json
import os
import sys
from datetime import datetime
from typing import Any

from spex_client import Spex, SpexError

spex = Spex(max_bytes=int(os.getenv("MAX_BYTES", "1000000")))


def obey(options: dict[str, Any]) -> str:
    call, id, name = (options.pop(key) for key in ("call", "id", "name"))
    options["request_id"] = options.pop("requestId", None)
    if "time" in options:
        options["time"] = datetime.fromisoformat(options["time"].replace("Z", "+00:00"))
    match call:
        case "begin":
            return spex.begin(name, id, **options)
        case "step":
            return spex.step(id, name, **options)
        case "check":
            return spex.check(id, name, timeout=60, **options).conformance
        case "baggage":
            return spex.baggage(id, name)
        case "waiting":
            return str(spex.stats.waiting)
        case "verify":
            spex.verify(id)
            return "ok"
    return "ok" if spex.flush(60) else "timeout"


for line in sys.stdin:
    try:
        answer = obey(json.loads(line))
    except (SpexError, AssertionError) as error:
        answer = f"error: {error}"
    print(json.dumps(answer), flush=True)
