"""What the test suites of services need: scopes, fake clocks and the off switch."""

import asyncio
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from unittest.mock import patch
from uuid import UUID, uuid4

from support import PATIENCE, GatewayTest

from spex_client import Spex, Stats


class SuiteTest(GatewayTest):
    def test_scopes_keep_repeated_ids_apart(self) -> None:
        id = str(uuid4()).ljust(490, "x")  # too long for the suffix of the outer scope
        with Spex(os.environ["SPEX_URL"], directory="") as spex, ThreadPoolExecutor() as pool:
            for _ in range(2):
                with spex.scope("test\nof one name"):
                    pool.submit(spex.begin, "order", id).result()
                    with spex.scope(), self.assertRaises(AssertionError):
                        spex.verify(id)
                    headers = {"baggage": spex.baggage(id, "c")}
                    self.assertEqual(spex.check(id, "pay", headers=headers, timeout=PATIENCE).conformance, "pending")
                    spex.step(id, "checkout", request_id="c")
                    spex.verify(id)
            with self.assertRaisesRegex(AssertionError, f"^{id}: "):
                spex.verify(id)

    def test_spex_dev_learns_of_a_directory_only_from_its_own_clients(self) -> None:
        usual, own = self.queue / "usual", self.queue / "own"
        listed = usual / "directories"
        with patch.dict(os.environ, SPEX_QUEUE_DIR=str(usual)):
            Spex().close()
            Spex(directory=own).close()
            self.assertFalse(listed.exists())
            listed.touch()
            Spex().close()
            Spex(directory=own).close()
            Spex(os.environ["SPEX_URL"] + "/other", directory=self.queue / "foreign").close()
        self.assertEqual(listed.read_text(), f"{own}\n")

    def assert_real_clock(self, prelude: str) -> None:
        self.use_directory()
        before = int(time.time())
        self.run_python(f"""
            {prelude}
            import asyncio, service, socket, spex_client, time, unittest
            assert time.time() < 1e9
            service.sell()
            silent = socket.create_server(("127.0.0.1", 0))
            spex = service.Spex("http://127.0.0.1:%d" % silent.getsockname()[1], directory="")
            with unittest.TestCase().assertRaises(spex_client.SpexError):
                asyncio.run(spex.acheck("a", "pay", timeout=0.01))
            assert not spex.close(0.01)""")
        self.assert_paid(1)
        for step in self.gateway.steps:
            self.assertGreaterEqual(UUID(step["request_id"]).int >> 80, before * 1000)
            self.assertGreaterEqual(datetime.fromisoformat(step["event_time"][:-1] + "+00:00").timestamp(), before)

    def test_freezegun(self) -> None:
        self.assert_real_clock("import service, freezegun; freezegun.freeze_time('1999-01-01').start()")

    def test_freezegun_before_the_import(self) -> None:
        self.assert_real_clock("import freezegun; freezegun.freeze_time('1999-01-01').start()")

    def test_time_machine(self) -> None:
        self.assert_real_clock("import service, time_machine; time_machine.travel(9e8, tick=False).start()")

    def test_the_off_switch(self) -> None:
        threads = set(threading.enumerate())
        for value in ("1", "true"):
            with patch.dict(os.environ, SPEX_DISABLED=value):
                spex = self.client(self.queue)
            self.assertTrue(spex.begin("order", "a"))
            self.assertEqual(spex.step("a", "pay", request_id="p", version=-1), "p")
            self.assertEqual(spex.check("a", "pay").conformance, "unchecked")
            self.assertEqual(asyncio.run(spex.acheck("a", "pay")).conformance, "unchecked")
            with self.assertRaisesRegex(AssertionError, "SPEX_DISABLED"):
                spex.verify("a")
            self.assertTrue(spex.flush())
            self.assertLessEqual(set(threading.enumerate()), threads)
            self.assertTrue(spex.close())
            self.assertEqual(spex.stats, Stats(0, 0, 0))
        self.assertFalse(self.queue.exists())
        self.assertEqual((self.errors, self.gateway.steps), ([], []))
