"""HTTP requests to the nodes."""

import json
import os
import re
import secrets
import ssl
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._clock import timestamp
from ._types import SpexError

TIMEOUT = 5

# The reasons for which another node may do better.
UNSERVED = {"UNAVAILABLE", "NO_LEADER", "NOT_LEADER", "WRONG_TARGET", "GROUP_HALTED"}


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
        self.tls: ssl.SSLContext | None = None
        if any(part.scheme == "https" for part in self.urls):
            ca = ca or os.getenv("SPEX_CA")
            cert = cert or os.getenv("SPEX_CERT")
            self.tls = ssl.create_default_context(cafile=None if ca == "system" else ca)
            if cert:
                self.tls.load_cert_chain(cert, key or os.getenv("SPEX_KEY"))

    def token(self) -> str | None:
        file = os.getenv("SPEX_TOKEN_FILE")
        return self._token or (Path(file).read_text().strip() if file else os.getenv("SPEX_TOKEN"))


class Transport:
    """Makes the requests of one thread to one node, and turns to the next node after a failure."""

    def __init__(self, endpoints: Endpoints, node: int | None = None) -> None:
        # The index of the URL for the next request, modulo their number. Any thread may set it.
        self.node = secrets.randbelow(len(endpoints.urls)) if node is None else node
        self._endpoints = endpoints
        self._connection: HTTPConnection | None = None
        self._connected_to = endpoints.urls[0]

    def read(self, path: str) -> dict[str, Any]:
        """Make a GET at one node after the other, until one serves it or all have failed."""
        for _ in self._endpoints.urls[1:]:
            try:
                return self.request(path)
            except SpexError as error:
                if error.reason not in UNSERVED:
                    raise
        return self.request(path)

    def request(self, path: str, body: bytes | None = None, hurried: bool = False, process: str = "") -> dict[str, Any]:
        """Make one attempt: a POST if there is a body, and else a GET. If hurried, a shard gets only a second."""
        patience = 1 if hurried else TIMEOUT - 1
        node = self.node
        url = self._endpoints.urls[node % len(self._endpoints.urls)]
        if url != self._connected_to:
            self.close()
            self._connected_to = url
        try:
            if self._connection is None and url.scheme == "https":
                self._connection = HTTPSConnection(url.netloc, timeout=TIMEOUT, context=self._endpoints.tls)
            elif self._connection is None:
                self._connection = HTTPConnection(url.netloc, timeout=TIMEOUT)
            self._connection.request("POST" if body else "GET", url.path + path, body, self._headers(patience, process))
            response = self._connection.getresponse()
            content = response.read()
            if not content.startswith(b"{"):
                raise HTTPException(f"status {response.status}")
            document: dict[str, Any] = json.loads(content)
            if response.status == 200:
                return document
            error = error_of((document.get("details") or [document])[0])
        except (OSError, HTTPException, ValueError) as cause:
            error = SpexError("UNAVAILABLE", f"no answer from {url.geturl()}: {cause}")
        self.close()
        self.node = node + 1
        raise error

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


def error_of(detail: dict[str, str], prefix: str = "") -> SpexError:
    """Convert an error of the API."""
    return SpexError(detail.get("reason", "UNAVAILABLE").removeprefix("REASON_"), prefix + detail.get("message", ""))
