"""verify reads the server's reasons for which an instance is not checked."""

import json
import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch

from spex_client import Spex
from spex_client._transport import Transport

TABLE = json.loads((Path(__file__).parents[2] / "testdata" / "not_checked.json").read_text())


def verify(fields: dict[str, Any]) -> str:
    """Return why verify fails an instance that differs from a checked one in some fields, or ""."""
    history = {"instance": {**TABLE["checked"], **fields}, "steps": []}
    with patch.object(Transport, "read", return_value=history), Spex(directory="") as spex:
        try:
            spex.verify("i-1")
        except AssertionError as error:
            return str(error)
    return ""


class VerifyTest(unittest.TestCase):
    def test_a_checked_instance_passes(self) -> None:
        self.assertEqual(verify({"not_checked": {"reasons": []}}), "")

    def test_each_reason_fails(self) -> None:
        for case in TABLE["cases"]:
            reason = case["reason"]
            self.assertEqual(verify({"not_checked": {"reasons": [reason]}}), f"i-1: not checked: {reason['text']}")

    def test_only_the_list_counts(self) -> None:
        self.assertEqual(verify({"lacks_step": True, "order_unknown": True, "not_checked": {"reasons": []}}), "")
