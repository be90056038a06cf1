"""Dropped and refused steps. Runs under spex dev with docs/examples/order.yaml."""

import json
import re
import tempfile
import threading
import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import uuid4

from spex_client import Spex, SpexError
from spex_client._transport import Transport

MAX_BYTES = 5000
PAY_DROPPED = 'the step "pay" was dropped by its client.'
PAY_REFUSED = 'the step "pay" was refused.'
HUGE = {"note": "\0" * 1000}  # Spex would take it, but its JSON does not fit into the queue


class MissingTest(unittest.TestCase):
    def client(self, directory: str = "") -> Spex:
        spex = Spex(directory=directory, max_bytes=MAX_BYTES, on_error=lambda _: None)
        self.addCleanup(spex.close, 0)
        return spex

    def checkout(self, spex: Spex) -> str:
        id = str(uuid4()).ljust(512, "x")  # the longest that Spex takes
        spex.begin("order", id)
        spex.step(id, "checkout", request_id="checkout")
        return id

    def assert_lacks(self, spex: Spex, id: str, what: str) -> None:
        self.assertTrue(spex.flush(60))
        with self.assertRaises(AssertionError) as caught:
            spex.verify(id)
        lacks = re.findall(f"^{id}: not checked: It lacks (.*?)(?: of \\S+)?, which (.*)", str(caught.exception), re.M)
        self.assertEqual([f"{step} {why}" for step, why in lacks], [what])

    def fake_server(self, reason_for_names: str = "") -> list[dict[str, Any]]:
        """Return the list of the steps, counts and names that arrive."""
        taken: list[dict[str, Any]] = []

        def answer(_path: str, body: bytes, *_: object) -> dict[str, Any]:
            request = json.loads(body)
            for dropped in request.get("dropped", []):
                if "steps" in dropped and reason_for_names:
                    raise SpexError(reason_for_names, "no names")
                taken.extend(dropped.get("steps", [dropped]))
            steps = request.get("transitions", [])
            taken.extend(steps)
            refusal = {"error": {"reason": "REASON_SPECIFICATION_NOT_FOUND"}}
            return {"results": [refusal if "spec" in step else {} for step in steps]}

        patcher = patch.object(Transport, "request", side_effect=answer)
        patcher.start()
        self.addCleanup(patcher.stop)
        return taken

    def test_a_dropped_step_excuses_the_next_until_it_comes(self) -> None:
        spex = self.client()
        id = self.checkout(spex)
        spex.step(id, "pay", data=HUGE, request_id="p")
        self.assertEqual(spex.check(id, "ship", version=2, timeout=60).conformance, "unchecked")
        self.assert_lacks(spex, id, PAY_DROPPED)
        spex.check(id, "pay", request_id="p", version=1, timeout=60)
        spex.verify(id)

    def test_steps_behind_a_refused_one_arrive(self) -> None:
        spex = self.client()
        for action, what in (("pay", PAY_REFUSED), ("pay\0", "a step was dropped by its client.")):
            with spex._courier().queue.lock:  # one batch
                id = self.checkout(spex)
                spex.step(id, action, request_id="checkout")
                spex.step(id, "ship")
                spex.step(id, "deliver")
            self.assert_lacks(spex, id, what)

    def test_a_reused_request_id_leaves_one_mark(self) -> None:
        spex = self.client()
        for action, what in (("pay", PAY_REFUSED), ("ship", 'the step "ship" was refused.')):
            id = self.checkout(spex)
            spex.step(id, "pay", request_id="1")
            spex.step(id, action, request_id="1", state="shipped")
            self.assert_lacks(spex, id, what)

    def test_a_closed_client_still_delivers(self) -> None:
        before = set(threading.enumerate())
        spex = self.client()
        id = self.checkout(spex)
        spex.close(60)
        for thread in set(threading.enumerate()) - before:
            thread.join()
        self.assertEqual(spex.check(id, "pay", timeout=60).conformance, "ok")

    def test_a_refused_beginning_is_named(self) -> None:
        taken = self.fake_server()
        spex = self.client()
        spex.begin("unknown", "a")
        self.assertTrue(spex.flush(60))
        self.assertEqual(taken[-1].get("action"), "__initialisation__")

    def test_a_name_has_the_version_and_the_sign_of_its_step(self) -> None:
        taken = self.fake_server()
        spex = self.client()
        spex.step("a", "pay", version=7, data={"note": "\0" * 900, "amount": -5})
        self.assertTrue(spex.close(60))
        [name] = (item for item in taken if "id" in item)
        self.assertEqual([name.get("version"), name.get("has_negative")], ["7", True])

    @patch("spex_client._queue.MAX_EXACT_NAMES", 0)
    def test_one_name_of_a_long_outage_stands_for_several_steps(self) -> None:
        spex = self.client()
        id = self.checkout(spex)
        with spex._courier().queue.lock:
            spex.step(id, "pay", data=HUGE)
            spex.step(id, "ship", data=HUGE)
        self.assertEqual(spex.check(id, "deliver", timeout=60).conformance, "unchecked")

    @patch("spex_client._queue.MAX_EXACT_NAMES", 0)
    def test_a_long_outage_keeps_the_sign_of_an_amount(self) -> None:
        taken = self.fake_server()
        spex = self.client()
        with spex._courier().queue.lock:
            for amount in (1, -5, 1):
                spex.step("a", "pay", data={"note": "\0" * 900, "amount": amount})
        self.assertTrue(spex.close(60))
        self.assertEqual([item.get("has_negative") for item in taken if "id" in item], [None, True])

    def test_failing_names_hold_up_no_step_and_no_count(self) -> None:
        for reason, left in (("INVALID_ARGUMENT", 0), ("UNAVAILABLE", 1)):
            taken = self.fake_server(reason)
            spex = self.client()
            spex.step("a", "pay", data=HUGE)
            with self.assertRaises(SpexError) as caught:
                spex.check("a", "ship", adopt="unknown", timeout=60)
            self.assertEqual(caught.exception.reason, "SPECIFICATION_NOT_FOUND")
            self.assertEqual(taken[0]["count"], 1)
            self.assertEqual(spex.close(0 if left else 60), not left)

    @patch.multiple("spex_client._queue", MAX_EXACT_NAMES=1, MAX_BROAD_NAMES=3)
    def test_names_are_bounded(self) -> None:
        taken = self.fake_server()
        spex = self.client()
        with spex._courier().queue.lock:
            for id in "abccdd":
                spex.step(id, "pay", data=HUGE)
            spex.step("d", "ship")
            spex.step("d", "deliver", data=HUGE)
        self.assertTrue(spex.flush(60))
        sent = [f"{item['id']}:{item['action']}" for item in taken if "id" in item]
        self.assertEqual(sent, ["a:pay", "c:", "d:", "d:", "d:ship"])
        without_id = [sorted(item) for item in taken if "id" not in item and "event_time" in item]
        self.assertEqual(without_id, [["event_time"]])  # it stands for b

    def test_a_name_is_on_disk_at_once_and_apart_from_the_steps(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            spex = self.client(directory=directory)
            with spex._courier().queue.lock:  # it sends nothing, as if it were killed
                id = self.checkout(spex)
                spex.step(id, "pay", data=HUGE)
                self.assertFalse(any("pay" in file.read_text() for file in Path(directory).glob("*.steps")))
                self.assert_lacks(self.client(directory=directory), id, PAY_DROPPED)
            spex.close(60)
            self.assertEqual(list(Path(directory).iterdir()), [])
