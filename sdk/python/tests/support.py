"""What the tests share: a gateway in front of Spex, and programs that report through it."""

import json
import os
import signal
import ssl
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
from collections.abc import Callable, Sequence
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from spex_client import Spex, SpexError

PATIENCE = 60
TESTS = Path(__file__).absolute().parent


class Gateway(ThreadingHTTPServer):
    """Passes batches on to Spex, and records them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.steps: list[dict[str, Any]] = []
        self.names: list[dict[str, Any]] = []
        self.counts: list[dict[str, Any]] = []
        self.max_bytes = 1 << 30
        self.down = False
        self.refusals = 0
        self.deferrable = 0  # counts such batches, which wait while `flushed` is not set
        self.flushed = threading.Event()
        self.flushed.set()
        self.flushed_ids: list[str] = []
        self.tls: ssl.SSLContext | None = None

    def get_request(self) -> tuple[Any, Any]:
        connection, address = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection, address

    def handle_error(self, *_: object) -> None:
        """Stay quiet, since the tests end clients in the middle of requests."""

    def count(self) -> int:
        """Return the number of different steps that Spex has got."""
        return len({step["request_id"] for step in self.steps})


class _Handler(BaseHTTPRequestHandler):
    server: Gateway

    def do_POST(self) -> None:
        size = int(self.headers["Content-Length"])
        if size > self.server.max_bytes:
            self.answer(413, b"<html>too large</html>")  # without reading the body
            return
        body = self.rfile.read(size)
        if self.server.down:
            self.answer(503, b'{"details":"no upstream"}')
            return
        if self.headers["Spex-Deferrable"] == "1":
            self.server.deferrable += 1
            self.server.flushed.wait(PATIENCE)
        headers = {name: self.headers[name] for name in ("Content-Type", "Spex-Process", "Spex-Sent-At")}
        with urlopen(Request(os.environ["SPEX_URL"] + self.path, body, headers), timeout=PATIENCE) as response:
            content = response.read()
        batch = json.loads(body)
        if "ids" in batch:
            self.server.flushed_ids += batch["ids"]
            self.server.flushed.set()
        self.server.steps.extend(batch.get("transitions", []))
        for dropped in batch.get("dropped", []):
            self.server.names.extend(dropped.get("steps", []))
            if "run" in dropped:
                self.server.counts.append(dropped)
        self.answer(200, content)

    def answer(self, status: int, content: bytes) -> None:
        self.server.refusals += status != 200
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_: object) -> None:
        pass


class GatewayTest(unittest.TestCase):
    """A test with a gateway and a directory of its own. It runs under spex dev with docs/examples/order.yaml."""

    def setUp(self) -> None:
        root = tempfile.TemporaryDirectory()
        self.addCleanup(root.cleanup)
        self.root = Path(root.name)
        self.queue = self.root / "queue"
        self.log = self.root / "log"
        self.log.touch()
        self.errors: list[SpexError] = []
        self.gateway = Gateway()
        threading.Thread(target=self.gateway.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(self.gateway.server_close)
        self.addCleanup(self.gateway.shutdown)
        path = os.pathsep.join([str(TESTS.parent), str(TESTS)])
        self.env = {**os.environ, "SPEX_URL": self.gateway.url, "SPEX_QUEUE_DIR": "", "PYTHONPATH": path}

    def client(self, directory: Path | str = "", max_bytes: int = 1 << 20) -> Spex:
        spex = Spex(self.gateway.url, directory=directory, max_bytes=max_bytes, on_error=self.errors.append)
        self.addCleanup(spex.close, 0)
        return spex

    def use_directory(self) -> None:
        self.env["SPEX_QUEUE_DIR"] = str(self.queue)

    def start(self, *command: str, fds: Sequence[int] = ()) -> subprocess.Popen[bytes]:
        """Start a program, which ends with the test at the latest, and so do its children."""
        with self.log.open("a") as log:
            process = subprocess.Popen(
                command,
                cwd=self.root,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=fds,
                start_new_session=True,
            )
        self.addCleanup(kill, process)
        return process

    def run_python(self, code: str) -> None:
        process = self.start(sys.executable, "-c", textwrap.dedent(code))
        self.assertEqual(process.wait(PATIENCE), 0, self.log.read_text())

    def until(self, condition: Callable[[], object]) -> None:
        end = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), end, f"{self.gateway.count()} steps arrived\n{self.log.read_text()}")
            time.sleep(0.01)

    def assert_paid(self, orders: int) -> None:
        """Wait for the steps of so many calls of `service.sell`, and have Spex verify their orders."""
        self.until(lambda: self.gateway.count() == 3 * orders)
        with Spex(os.environ["SPEX_URL"], directory="") as spex:
            spex.verify(*{step["id"] for step in self.gateway.steps})
        self.assertNotIn("Traceback", self.log.read_text())


def kill(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
