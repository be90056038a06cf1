"""Which steps the client reports as those of one thread."""

import asyncio
import json
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import patch

from spex_client import Spex
from spex_client._context import this_thread
from spex_client._transport import Transport

GREENLETS = """
import gevent
from spex_client._context import this_thread

def names():
    first = this_thread()
    gevent.sleep(0)
    return first, this_thread()

(a, b), (c, d) = [each.get() for each in [gevent.spawn(names), gevent.spawn(names)]]
assert a == b != c == d and "#" in a, (a, b, c, d)
"""


class ThreadsTest(unittest.TestCase):
    def test_tasks_are_threads(self) -> None:
        async def names() -> tuple[str, str]:
            first = this_thread()
            await asyncio.sleep(0)
            return first, this_thread()

        async def both() -> tuple[tuple[str, str], tuple[str, str]]:
            return await asyncio.gather(names(), names())

        (a, b), (c, d) = asyncio.run(both())
        self.assertTrue(a == b != c == d, (a, b, c, d))

    def test_callbacks_of_a_loop_are_no_thread(self) -> None:
        names: set[str] = set()

        async def call_back() -> None:
            for _ in range(2):
                asyncio.get_running_loop().call_soon(lambda: names.add(this_thread()))
            await asyncio.sleep(0)

        asyncio.run(call_back())
        self.assertEqual(len(names), 2)

    def test_greenlets_are_threads(self) -> None:
        subprocess.run([sys.executable, "-c", GREENLETS], check=True)

    def test_steps_name_their_threads(self) -> None:
        sent: list[str] = []

        def record(_path: str, body: bytes, *_: object) -> dict[str, Any]:
            steps = json.loads(body)["transitions"]
            sent.extend(step["process"] for step in steps)
            return {"results": [{} for _ in steps]}

        with patch.object(Transport, "request", side_effect=record), Spex(directory="") as spex:
            spex.step("o", "checkout")
            with ThreadPoolExecutor(1) as pool:
                pool.submit(spex.step, "o", "pay")
            spex.step("o", "ship")
            self.assertTrue(spex.flush(60))
        own, other, again = sent
        self.assertTrue(own == again != other and "#" in own, sent)
