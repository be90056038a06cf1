"""Backlogs of other processes, and gateways that refuse requests."""

import json
import os
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import uuid4

from support import PATIENCE, GatewayTest

from spex_client._clock import timestamp
from spex_client._transport import Transport


class BacklogTest(GatewayTest):
    def leave(self, ids: list[str], **fields: object) -> Path:
        """Write the file of a process that has ended, with one step for each id."""
        self.queue.mkdir(exist_ok=True)
        fields |= {"namespace": "default", "event_time": timestamp()}
        draft = self.root / f"{''.join(filter(str.isdigit, timestamp()))}-{uuid4()}.steps"
        draft.write_text("".join(json.dumps({"id": id, "request_id": str(uuid4()), **fields}) + "\n" for id in ids))
        os.utime(draft, (0, 0))
        return draft.rename(self.queue / draft.name)

    def test_a_backlog_goes_first_file_by_file_and_takes_no_room(self) -> None:
        ids = [str(uuid4()) for _ in range(20)]
        self.leave(ids, spec="order", begins=True)
        self.leave(ids, action="checkout")
        self.leave(ids, action="pay")
        self.gateway.down = True
        spex = self.client(self.queue, max_bytes=1000)
        self.until(lambda: self.gateway.refusals >= 2)
        spex.step(ids[0], "ship")
        self.assertEqual((spex.stats.waiting, spex.stats.dropped), (21, 0))
        self.gateway.down = False
        self.assertTrue(spex.close(PATIENCE))
        actions = [step.get("action") for step in self.gateway.steps]
        self.assertEqual(actions, [None] * 20 + ["checkout"] * 20 + ["pay"] * 20 + ["ship"])
        self.assertEqual(list(self.queue.iterdir()), [])

    @patch("spex_client._backlog.SCAN_EVERY", 0)
    def test_own_and_abandoned_files_go_in_the_order_of_their_times(self) -> None:
        id = str(uuid4())
        spex = self.client(self.queue)
        queue = spex._courier().queue
        with queue.lock:
            spex.begin("order", id)
            queue.seal()
            self.leave([id], action="checkout")
            spex.step(id, "pay")
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual([step.get("action") for step in self.gateway.steps], [None, "checkout", "pay"])

    @patch("spex_client._backlog.SCAN_EVERY", 0)
    def test_an_unreadable_file_is_reported_once_and_kept(self) -> None:
        unreadable = self.queue / "0.steps"
        unreadable.mkdir(parents=True)  # not even root reads it
        os.utime(unreadable, (0, 0))
        id = str(uuid4())
        self.leave([id], spec="order", begins=True)
        with self.client(self.queue) as spex:
            for action in ("checkout", "pay"):
                self.assertEqual(spex.check(id, action, timeout=PATIENCE).conformance, "ok")
        self.assertEqual([error.reason for error in self.errors], ["DIRECTORY"])
        self.assertEqual(list(self.queue.iterdir()), [unreadable])

    def test_spex_gets_a_count_for_an_unreadable_file_with_the_same_run_as_from_typescript(self) -> None:
        unreadable = self.queue / "0.steps"
        unreadable.mkdir(parents=True)
        self.gateway.down = True
        spex = self.client(self.queue)
        self.until(lambda: self.gateway.refusals)
        self.assertEqual(list(self.queue.iterdir()), [unreadable])
        self.gateway.down = False
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual(self.gateway.counts, [{"namespace": "default", "run": 74217056947196, "count": 1}])
        self.assertEqual(spex.stats.dropped, 0)

    def test_a_queue_that_is_half_full_does_not_wait_for_the_whole_backlog(self) -> None:
        first, second, own = (str(uuid4()) for _ in range(3))
        self.leave([first], spec="order", begins=True)
        self.leave([second], spec="order", begins=True)
        with patch("spex_client._delivery.may_start_threads", return_value=False):
            spex = self.client(self.queue, max_bytes=1000)
        spex.begin("order", own, meta={"note": "x" * 500})
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual([step["id"] for step in self.gateway.steps], [first, own, second])

    def test_a_dead_shard_in_the_backlog_holds_up_only_its_instances(self) -> None:
        taken: list[str] = []

        def answer(_path: str, body: bytes, *_: object) -> dict[str, Any]:
            ids = [step["id"] for step in json.loads(body)["transitions"]]
            taken.extend(id for id in ids if id != "dead")
            return {"results": [{"error": {"reason": "REASON_NO_LEADER"}} if id == "dead" else {} for id in ids]}

        stuck = self.leave(["dead"], action="pay")
        self.leave(["later"], action="pay")
        self.gateway.down = True
        with patch.object(Transport, "request", side_effect=answer):
            spex = self.client(self.queue)
            spex.step("own", "pay")
            self.until(lambda: taken == ["later", "own"])
            self.assertFalse(spex.close(0))
        self.assertTrue(stuck.exists())


class RefusingGatewayTest(GatewayTest):
    def test_status_413_halves_the_batch(self) -> None:
        self.gateway.max_bytes = 4000
        spex = self.client()
        ids = [str(uuid4()) for _ in range(100)]
        with spex._courier().queue.lock:  # one batch
            for id in ids:
                spex.begin("order", id)
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual([step["id"] for step in self.gateway.steps], ids)
        self.assertIn(self.gateway.refusals, range(1, 6))

    def test_status_413_halves_the_names(self) -> None:
        self.gateway.max_bytes = 1000
        spex = self.client(max_bytes=0)
        with spex._courier().queue.lock:
            for _ in range(20):
                spex.begin("order", uuid4())
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual(len(self.gateway.names), 20)
        self.assertGreater(self.gateway.refusals, 0)

    def test_a_single_step_that_is_too_large_is_dropped_and_named(self) -> None:
        self.gateway.max_bytes = 1000
        spex = self.client()
        id = uuid4()
        with spex._courier().queue.lock:
            spex.begin("order", id)
            spex.step(id, "checkout", data={"note": "x" * 1000})
            spex.step(id, "pay")
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual([name["action"] for name in self.gateway.names], ["checkout"])
        self.assertEqual((self.gateway.count(), spex.stats.dropped), (2, 1))

    def test_an_error_without_a_message_shows_its_status(self) -> None:
        self.gateway.down = True
        self.client().begin("order", uuid4())
        self.until(lambda: self.errors)
        self.assertIn("status 503", str(self.errors[0]))
