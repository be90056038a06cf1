"""Runs under spex dev with docs/examples/order.yaml. What all clients share is in test/e2e/clients_test.go."""

import asyncio
import json
import multiprocessing
import os
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import patch
from uuid import UUID, uuid4

from spex_client import Spex, SpexError
from spex_client._context import this_process
from spex_client._transport import Transport


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        self.spex = Spex(directory="", on_error=lambda _: None)
        self.addCleanup(self.spex.close)

    def checkout(self, id: UUID) -> UUID:
        self.spex.begin("order", id)
        self.spex.step(id, "checkout")
        return id

    def pay(self, id: UUID) -> str:
        return self.spex.check(id, "pay", timeout=60).conformance

    def test_threads(self) -> None:
        with ThreadPoolExecutor(16) as pool:
            ids = pool.map(self.checkout, [uuid4() for _ in range(200)])
            self.assertEqual(set(pool.map(self.pay, ids)), {"ok"})

    def test_asyncio_keeps_a_step_whose_caller_gave_up(self) -> None:
        async def ship(id: UUID) -> str:
            with self.assertRaises(SpexError):
                await self.spex.acheck(id, "pay", timeout=0)
            return (await self.spex.acheck(id, "ship", timeout=60)).conformance

        self.assertEqual(asyncio.run(ship(self.checkout(uuid4()))), "ok")

    def test_forked_children_flush_their_own_steps(self) -> None:
        waiting = self.checkout(uuid4())
        ids = [uuid4() for _ in range(4)]
        children = [multiprocessing.get_context("fork").Process(target=self.checkout, args=[id]) for id in ids]
        for child in children:
            child.start()
        for child in children:
            child.join()
        self.assertEqual({self.pay(id) for id in [waiting, *ids]}, {"ok"})

    def test_versions_order_steps_and_hide_none(self) -> None:
        id = self.checkout(uuid4())
        self.spex.step(id, "ship", version=7)
        self.spex.step(id, "pay", version=0)
        self.spex.verify(id)
        self.assertEqual(self.spex.check(id, "deliver", version=7, timeout=60).state, "delivered")

    def test_steps_keep_their_process_after_a_fork_and_in_the_directory(self) -> None:
        sent: list[tuple[str, str]] = []

        def record(_path: str, body: bytes, _hurried: bool, process: str, _deferrable: bool) -> dict[str, Any]:
            steps = json.loads(body)["transitions"]
            sent.extend((step["action"], process) for step in steps)
            return {"results": [{} for _ in steps]}

        def leave(directory: str) -> None:
            with patch.object(Transport, "request", side_effect=OSError):
                Spex(directory=directory).step("a", "child")
                os._exit(0)

        own = this_process()
        with tempfile.TemporaryDirectory() as directory:
            for _ in range(2):
                child = multiprocessing.get_context("fork").Process(target=leave, args=[directory])
                child.start()
                child.join()
            with patch.object(Transport, "request", side_effect=record), Spex(directory=directory) as spex:
                spex.step("a", "parent")
                self.assertTrue(spex.flush(60))
        self.assertIn(("parent", own), sent)
        self.assertEqual(len({process for _, process in sent}), 3)

    def test_no_argument_raises(self) -> None:
        untyped: Any = self.spex
        untyped.step(None, "pay")
        untyped.step("a", float("nan"))
        untyped.step(self.checkout(uuid4()), "pay", data=7)
        untyped.step(self.checkout(uuid4()), "pay", dta={})
        untyped.step("d", "x" * 100_000)
        self.assertEqual((self.spex.stats.dropped, self.spex.stats.dropped_fields), (3, 2))

    def test_steps_arrive_although_the_directory_is_gone(self) -> None:
        reasons: set[str] = set()
        with tempfile.TemporaryDirectory() as directory:
            self.spex = Spex(directory=directory, on_error=lambda error: reasons.add(error.reason))
        with self.spex:
            id = self.checkout(uuid4())
            self.spex.verify(id)
            self.assertEqual(self.pay(id), "ok")
        self.assertEqual(reasons, {"DIRECTORY"})

    def test_malformed_headers_cost_no_step(self) -> None:
        for cause in ("", "%2500", "x" * 200, "&%&/=="):
            id = self.checkout(uuid4())
            headers = {"baggage": f",=,spex={id}={cause}", "traceparent": cause}
            self.assertEqual(self.spex.check(id, "pay", headers=headers).state, "paid")
