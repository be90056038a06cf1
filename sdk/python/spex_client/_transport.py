"""HTTP requests to the nodes."""

import codecs
import json
import math
import os
import re
import secrets
import socket
import ssl
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from weakref import WeakSet

from ._clock import monotonic, timestamp
from ._signals import reraise_if_from_signal
from ._types import SpexError

TIMEOUT = 5
MAX_IDLE = 30  # a proxy may have closed a connection that was idle for longer
TOO_LARGE = "TOO_LARGE"

# The reasons for which another node may do better.
UNSERVED = {"UNAVAILABLE", "NO_LEADER", "NOT_LEADER", "WRONG_TARGET", "GROUP_HALTED"}

_sockets: WeakSet[socket.socket] = WeakSet()

# Otherwise the thread that sends imports this codec, which fails if gevent patches the process meanwhile.
codecs.lookup("idna")


def _disconnect_child() -> None:
    """The threads of gevent survive a fork. In the child, let their requests fail, or they take the parent's response.

    The descriptors stay open, since these threads may wait for them.
    """
    for inherited in _sockets:
        with suppress(OSError), socket.socket(socket.AF_UNIX) as unconnected:  # a closed socket has no descriptor
            os.dup2(unconnected.fileno(), inherited.fileno(), inheritable=False)
    _sockets.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disconnect_child)


class Endpoints:
    """The addresses of the nodes, and the credentials for them."""

    def __init__(self, url: str | None, token: str | None, ca: str | None, cert: str | None, key: str | None) -> None:
        url = url or os.getenv("SPEX_URL") or "http://127.0.0.1:7380"
        self.urls = [urlsplit(part.strip().rstrip("/")) for part in url.split(",")]
        self._token = token
        for part in self.urls:
            if part.scheme not in ("http", "https") or not part.hostname:
                raise ValueError(f"the Spex URL {part.geturl()!r} must begin with http:// or https://")
            exposed = part.scheme == "http" and not re.fullmatch(r"localhost|127\.[\d.]+|::1", part.hostname)
            if exposed and self.token() and os.getenv("SPEX_TOKEN_PLAIN") != "1":
                raise ValueError(f"others could read the token for {url}: use https, or set SPEX_TOKEN_PLAIN=1")
        ca = ca or os.getenv("SPEX_CA")
        self._ca = None if ca == "system" else _absolute(ca)
        self._cert = _absolute(cert or os.getenv("SPEX_CERT"))
        self._key = _absolute(key or os.getenv("SPEX_KEY"))
        self._tls: ssl.SSLContext | None = None
        if any(part.scheme == "https" for part in self.urls):
            self.tls()

    def tls(self) -> ssl.SSLContext:
        """Return the context. gevent replaces its class, and a context of the old class fails with the new sockets."""
        context = self._tls
        if not isinstance(context, ssl.SSLContext):
            context = ssl.create_default_context(cafile=self._ca)
            if self._cert:
                context.load_cert_chain(self._cert, self._key)
            self._tls = context
        return context

    def token(self) -> str | None:
        file = os.getenv("SPEX_TOKEN_FILE")
        return self._token or (Path(file).read_text().strip() if file else os.getenv("SPEX_TOKEN"))


class Transport:
    """Makes the requests of one thread to one node, and turns to the next node after a failure."""

    def __init__(self, endpoints: Endpoints, node: int | None = None) -> None:
        # The index of the URL for the next request, modulo their number. Any thread may set it.
        self.node = secrets.randbelow(len(endpoints.urls)) if node is None else node
        self.deadline = math.inf  # by the monotonic clock; it shortens the timeout of requests
        self._endpoints = endpoints
        self._connection: HTTPConnection | None = None
        self._connected_to = endpoints.urls[0]
        self._used_at = monotonic()

    def read(self, path: str) -> dict[str, Any]:
        """Make a GET at one node after the other, until one serves it or all have failed."""
        for _ in self._endpoints.urls[1:]:
            try:
                return self.request(path)
            except SpexError as error:
                if error.reason not in UNSERVED:
                    raise
        return self.request(path)

    def request(
        self, path: str, body: bytes | None = None, hurried: bool = False, process: str = "", deferrable: bool = False
    ) -> dict[str, Any]:
        """Make one attempt: a POST if there is a body, and else a GET. If hurried, a shard gets only a second."""
        patience = 1 if hurried else TIMEOUT - 1
        node = self.node
        url = self._endpoints.urls[node % len(self._endpoints.urls)]
        if url != self._connected_to or monotonic() - self._used_at > MAX_IDLE:
            self.close()
            self._connected_to = url
        self._used_at = monotonic()
        try:
            connection = self._connect()
            headers = self._headers(patience, process)
            if deferrable:
                headers["Spex-Deferrable"] = "1"
            with suppress(ConnectionError, ssl.SSLEOFError):  # a proxy may answer and hang up before the body has ended
                connection.request("POST" if body else "GET", url.path + path, body, headers)
            response = connection.getresponse()
            if response.status == 413:
                response.close()
                self.close()
                raise SpexError(TOO_LARGE, f"{url.geturl()} answers {len(body or b'')} bytes with status 413")
            content = response.read()
            if not content.startswith(b"{"):
                raise HTTPException(f"status {response.status}")
            document: dict[str, Any] = json.loads(content)
            if response.status == 200:
                return document
            error = _error_in(document, f"status {response.status} from {url.geturl()}")
        except (OSError, HTTPException, ValueError) as cause:
            reraise_if_from_signal(cause)
            error = SpexError("UNAVAILABLE", f"no answer from {url.geturl()}: {cause}")
        self.close()
        self.node = node + 1
        raise error

    def _connect(self) -> HTTPConnection:
        timeout = min(TIMEOUT, self.deadline - monotonic())
        if timeout <= 0:
            raise TimeoutError("timed out")
        url = self._connected_to
        if self._connection is None and url.scheme == "https":
            self._connection = HTTPSConnection(url.netloc, context=self._endpoints.tls())
        elif self._connection is None:
            self._connection = HTTPConnection(url.netloc)
        if self._connection.sock is None:
            self._connection.timeout = timeout
            pid = os.getpid()
            self._connection.connect()
            if os.getpid() != pid:
                raise ConnectionAbortedError("the connection belongs to the parent process")
        _sockets.add(self._connection.sock)
        self._connection.sock.settimeout(timeout)
        return self._connection

    def _headers(self, patience: int, process: str) -> dict[str, str]:
        headers = {
            "Content-Type": "application/json",
            "Spex-Sent-At": timestamp(),
            "Spex-Process": process,
            "Grpc-Timeout": f"{patience}S",  # so that the results of healthy shards arrive in time
        }
        token = self._endpoints.token()
        if token:
            headers["Authorization"] = f"Bearer {token.strip()}"
        return headers

    def close(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None


def _absolute(path: str | None) -> str | None:
    return os.path.abspath(path) if path else None


def _error_in(document: dict[str, Any], status: str) -> SpexError:
    """Convert the body of a failed request, which has any form if a gateway has written it."""
    match document:
        case {"details": [dict(detail), *_]}:
            document = detail
    reason = document.get("reason") or "UNAVAILABLE"
    return error_of({"reason": str(reason), "message": str(document.get("message") or status)})


def error_of(detail: dict[str, str], prefix: str = "") -> SpexError:
    """Convert an error of the API."""
    return SpexError(detail.get("reason", "UNAVAILABLE").removeprefix("REASON_"), prefix + detail.get("message", ""))
