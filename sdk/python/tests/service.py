"""A correct service, which the tests run under real servers and workers."""

import os
from collections.abc import Callable
from uuid import uuid4

from spex_client import Spex, _courier

# No result depends on the speed of the machine: a wait that is right has the time, and a wrong wait hangs.
_courier.EXIT_WAIT = _courier.EXIT_WAIT_ON_DISK = _courier.STEP_WAIT = 600

spex = Spex(os.environ["SPEX_URL"])


def sell(_: object = None) -> str:
    id = str(uuid4())
    spex.begin("order", id)
    spex.step(id, "checkout")
    spex.step(id, "pay")
    return id


def application(request: dict[str, str], respond: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    id = sell()
    answer = spex.check(id, "ship", timeout=600).conformance if request["PATH_INFO"] == "/ship" else str(os.getpid())
    respond("200 OK", [("Content-Length", str(len(answer)))])
    return [answer.encode()]


if os.getenv("SELL_AT_IMPORT"):
    sell()
