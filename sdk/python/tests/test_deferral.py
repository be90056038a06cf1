"""Batches that Spex may defer. The gateway keeps such a batch until it is flushed."""

from unittest.mock import patch
from uuid import uuid4

from support import PATIENCE, GatewayTest

from spex_client import Spex
from spex_client._delivery import BATCH_STEPS


class DeferralTest(GatewayTest):
    def with_deferred_batch(self) -> tuple[Spex, str]:
        self.gateway.flushed.clear()
        self.addCleanup(self.gateway.flushed.set)
        spex = self.client()
        id = f"a/{uuid4()}"
        with patch("spex_client._deferral.CALM", 0):
            spex.begin("order", id)
            self.until(lambda: self.gateway.deferrable == 1)
        return spex, id

    def assert_flushed(self, id: str) -> None:
        self.assertEqual((self.gateway.flushed_ids, self.gateway.deferrable, self.errors), ([id], 1, []))

    def test_a_flush_does_not_wait_for_the_tick(self) -> None:
        spex, id = self.with_deferred_batch()
        self.assertTrue(spex.flush(PATIENCE))
        self.assert_flushed(id)

    def test_a_check_does_not_wait_for_the_tick(self) -> None:
        spex, id = self.with_deferred_batch()
        self.assertEqual(spex.check(id, "checkout", timeout=PATIENCE).conformance, "ok")
        self.assert_flushed(id)

    @patch("spex_client._deferral.CALM", 0)
    def test_a_backlog_does_not_wait_for_the_tick(self) -> None:
        spex, id = self.with_deferred_batch()
        with spex._courier().queue.lock:
            for _ in range(BATCH_STEPS):
                spex.begin("order", str(uuid4()))
        self.until(lambda: self.gateway.count() == 1 + BATCH_STEPS)
        self.assert_flushed(id)

    @patch("spex_client._deferral.CALM", 0)
    def test_no_step_stays_behind_a_deferred_batch(self) -> None:
        spex, id = self.with_deferred_batch()
        spex.begin("order", str(uuid4()))
        self.until(lambda: self.gateway.deferrable == 2)
        self.assertEqual(self.gateway.flushed_ids, [])
        spex.step(id, "checkout")
        self.until(lambda: self.gateway.count() == 3)
        self.assertIn(id, self.gateway.flushed_ids)
        self.assertEqual([step.get("action") for step in self.gateway.steps], [None, None, "checkout"])

    @patch("spex_client._deferral.CALM", 0)
    def test_a_deferrable_batch_that_fails_is_sent_again(self) -> None:
        spex = self.client()
        self.gateway.down = True
        spex.begin("order", str(uuid4()))
        self.until(lambda: self.errors)
        self.gateway.down = False
        self.until(lambda: self.gateway.count() == 1)
