"""Keeps apart the tests whose ids repeat."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from ._values import MAX_ID_BYTES, hash_of, is_name, text

MAX_LABEL_LENGTH = 64


class Scopes:
    """The open scopes of a client. The newest gives its suffix to all ids."""

    def __init__(self) -> None:
        self._suffixes: list[str] = []

    @contextmanager
    def open(self, name: str) -> Iterator[None]:
        label = "".join(letter if letter.isprintable() else " " for letter in name[:MAX_LABEL_LENGTH])
        unique = os.urandom(6).hex()
        suffix = f"~{label}-{unique}" if label else f"~{unique}"
        self._suffixes.append(suffix)
        try:
            yield
        finally:
            self._suffixes.remove(suffix)

    def apply(self, id: object) -> str:
        """Return the id that Spex gets. It is usable exactly if the given id is."""
        name = text(id)
        newest = self._suffixes[-1:]  # a copy, since another thread may end the scope
        if not newest or not is_name(name, MAX_ID_BYTES):
            return name
        scoped = name + newest[0]
        return scoped if is_name(scoped, MAX_ID_BYTES) else hash_of(name) + newest[0]
