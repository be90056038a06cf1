"""An unusable field costs only that field, in a step and in a row of the outbox."""

import hashlib
import json
import os
import signal
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any
from unittest.mock import patch
from uuid import uuid4

from support import PATIENCE, GatewayTest

from spex_client import outbox_row
from spex_client._log import ErrorLog


class Unprintable:
    def __str__(self) -> str:
        raise RuntimeError(self)  # not even the error has a text

    def __bool__(self) -> bool:
        raise TimeoutError("no truth")


class Slow:
    """A value in which the time of a job runs out."""

    def __str__(self) -> str:
        signal.raise_signal(signal.SIGALRM)
        return "late"


class Penalty:
    def __call__(self, *_: object) -> None:
        raise TimeoutError("the job took too long")


TRACE = "5e" * 16
PARENT = f"00-{TRACE}-{'1' * 16}-01"
LONG_ID = "r" * 129
HASHED_ID = "sha256:" + hashlib.sha256(LONG_ID.encode()).hexdigest()

FIFTEEN = {f"f{n}": "1" for n in range(15)}

# The options, the fields that they give in JSON, and the number of losses.
CASES: list[tuple[dict[str, Any], dict[str, Any], int]] = [
    ({"data": {"n": "x" * 1023}}, {"data": {"n": "x" * 1023}}, 0),
    ({"data": {**FIFTEEN, 7: "\0"}}, {"data": {**FIFTEEN, "7": "\0"}}, 0),
    ({"data": {"a\xa0b": "\ud83d\ude00"}}, {"data": {"a\xa0b": "\U0001f600"}}, 0),
    ({"data": {"n": "ä" * 512}}, {"data": {"__dropped__": "n"}}, 1),
    ({"data": {"a": 5, "b": "x" * 600, "c": "x" * 601}}, {"data": {"a": "5", "b": "x" * 600, "__dropped__": "c"}}, 1),
    ({"data": {"a": "x" * 1020, "b": "x" * 2000}}, {"data": {"__dropped__": "a,b"}}, 2),
    ({"data": {**FIFTEEN, "longest": 1, "longer": 1}}, {"data": {**FIFTEEN, "__dropped__": "longer,longest"}}, 2),
    ({"data": {"a": Unprintable(), "b": "\ud800", "c": 1}}, {"data": {"c": "1", "__dropped__": "a,b"}}, 2),
    ({"data": {"": 1, "c": 1}}, {"data": {"c": "1", "__dropped__": "*"}}, 1),
    ({"data": {"a\n": 1}}, {"data": {"__dropped__": "*"}}, 1),
    ({"data": {"a,b": "x" * 2000}}, {"data": {"__dropped__": "*"}}, 1),
    ({"data": {"n" * 129: "x" * 2000}}, {"data": {"__dropped__": "*"}}, 1),
    ({"data": 7}, {"data": {"__dropped__": "*"}}, 1),
    ({"meta": {"a": "x" * 8191}}, {"meta": {"a": "x" * 8191}}, 0),
    ({"meta": {"b": "x" * 5000, "a": "x" * 5000}}, {"meta": {"b": "x" * 5000, "__dropped__": "a"}}, 1),
    ({"headers": {"traceparent": PARENT.encode()}}, {"trace_id": TRACE}, 0),
    ({"headers": {b"traceparent": [PARENT]}}, {"trace_id": TRACE}, 0),
    ({"headers": [(b"Traceparent", PARENT.encode()), ("baggage", None)]}, {"trace_id": TRACE}, 0),
    ({"headers": 7}, {}, 1),
    ({"time": "2024-05-06T07:08:09.123456789+02:00"}, {"event_time": "2024-05-06T07:08:09.123456789+02:00"}, 0),
    ({"time": "2024-05-06 07:08:09z"}, {"event_time": "2024-05-06T07:08:09Z"}, 0),
    ({"time": "2024-02-30T07:08:09Z"}, {}, 1),
    ({"time": "2300-01-01T00:00:00Z"}, {}, 1),
    ({"time": datetime.min}, {}, 1),
    ({"time": "yesterday"}, {}, 1),
    ({"request_id": 7}, {"request_id": "7"}, 0),
    ({"request_id": LONG_ID}, {"request_id": HASHED_ID}, 0),
    ({"after": ["", "r"], "request_id": "r"}, {"request_id": "r"}, 0),
    ({"request_id": Unprintable(), "trace_id": "\ud800", "after": [Unprintable()]}, {}, 3),
    ({"data": {"a": object(), "b": uuid4, "c": [1]}}, {"data": {"c": "[1]", "__dropped__": "a,b"}}, 2),
    ({"request_id": object()}, {}, 1),
    ({"data": {b"a": b"x"}, "request_id": b"r"}, {"data": {"a": "b'x'"}, "request_id": "b'r'"}, 0),
    ({"time": "1970-01-01T01:00:00+01:00", "version": 1}, {"version": "1"}, 1),
    ({"time": "2024-05-06T07:08:09+10:75"}, {}, 1),
    ({"data": {"a": Decimal("1e3")}, "request_id": Decimal("1e100000")}, {"data": {"a": "1000"}}, 1),
    ({"state": "__internal__", "version": -1, "adopt": True, "dta": {}}, {}, 4),
]


@patch.dict(os.environ, OTEL_SERVICE_NAME="", OTEL_RESOURCE_ATTRIBUTES="")
@patch("spex_client._outbox._errors", ErrorLog(lambda _: None))
class FieldsTest(GatewayTest):
    def test_spex_takes_each_step(self) -> None:
        spex = self.client()
        for number, (options, fields, losses) in enumerate(CASES):
            with self.subTest(number):
                id = uuid4()
                before = spex.stats.dropped_fields
                spex.begin("order", id, time="2020-01-01T00:00:00Z")
                self.assertEqual(spex.check(id, "checkout", timeout=PATIENCE, **options).conformance, "ok")
                self.assertEqual({name: self.gateway.steps[-1][name] for name in fields}, fields)
                self.assertEqual(spex.stats.dropped_fields - before, losses)
        self.assertEqual({error.reason for error in self.errors}, {"DROPPED_FIELD"})
        self.assertLess(len(self.errors), 5)

    def test_a_hashed_request_id_is_still_a_cause(self) -> None:
        spex = self.client()
        id = uuid4()
        spex.begin("order", id)
        self.assertEqual(spex.step(id, "checkout", request_id=LONG_ID), HASHED_ID)
        self.assertEqual(spex.check(id, "pay", after=[LONG_ID], timeout=PATIENCE).conformance, "ok")
        self.assertEqual(spex.baggage(id, LONG_ID), spex.baggage(id, HASHED_ID))

    def test_an_id_keeps_its_released_text(self) -> None:
        spex: Any = self.client()
        for id in (str(uuid4()).encode(), object()):
            with spex.scope():
                spex.begin("order", id)
                self.assertEqual(spex.check(str(id), "checkout", timeout=PATIENCE).conformance, "ok")
        self.assertRaisesRegex(AssertionError, "an id is unusable", spex.verify, None)

    def test_baggage_takes_any_value_of_a_header_and_names_no_cause_for_an_unusable_id(self) -> None:
        spex = self.client()
        odd: Any = object()
        own = spex.baggage(1, "r")
        self.assertEqual(spex.baggage(1, "r", None), own)
        self.assertEqual(spex.baggage(1, "r", b"a=1"), f"a=1,{own}")
        self.assertEqual(spex.baggage(1, "r", ["a=1", b"b=2"]), f"a=1,b=2,{own}")
        self.assertEqual(spex.baggage(1, odd, f"a=1,{own}"), "a=1")
        self.assertEqual(spex.baggage("", "r", own), own)

    def test_the_timeout_of_a_job_reaches_the_caller_and_spex_learns_of_the_step(self) -> None:
        self.addCleanup(signal.signal, signal.SIGALRM, signal.getsignal(signal.SIGALRM))
        spex = self.client()
        slow: Any = Slow()
        for handler in (Penalty(), Penalty().__call__, partial(Penalty())):
            signal.signal(signal.SIGALRM, handler)
            id = uuid4()
            spex.begin("order", id)
            self.assertRaises(TimeoutError, spex.step, id, "checkout", data={"a": slow})
            self.assertRaises(TimeoutError, outbox_row, id, "pay", data={"a": object(), "b": slow})
            self.assertRaises(TimeoutError, outbox_row, id, "pay", service=slow)
            self.assertRaises(TimeoutError, outbox_row, slow, "pay")
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual([name["action"] for name in self.gateway.names], ["checkout"] * 3)

    def test_the_timeout_of_a_job_is_no_failure_of_the_disk(self) -> None:
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, Penalty()))
        spex = self.client(self.queue)
        with patch("spex_client._spool.Spool.append", lambda *_: str(Slow())):
            self.assertRaises(TimeoutError, spex.begin, "order", uuid4())
        self.assertTrue(spex.flush(PATIENCE))
        self.assertEqual((self.gateway.count(), self.errors), (1, []))

    def test_a_row_has_only_what_the_caller_gave(self) -> None:
        for number, (options, fields, _) in enumerate(CASES):
            with self.subTest(number):
                row = outbox_row("ä", "pay", **options)
                self.assertTrue(row.isascii())
                self.assertEqual(json.loads(row), {"id": "ä", "action": "pay", **fields})

    def test_a_row_keeps_the_last_causes(self) -> None:
        self.assertEqual(json.loads(outbox_row(1, "pay", after=range(20)))["after"], [str(n) for n in range(4, 20)])

    def test_a_row_begins_an_instance_and_has_its_sender(self) -> None:
        with patch.dict(os.environ, OTEL_SERVICE_NAME="till", SPEX_DISABLED="1"):
            row = outbox_row(1, begins="order", replica="a\ud800")
        sender = {"service": "till", "release": "", "replica": "a?"}
        self.assertEqual(json.loads(row), {"id": "1", "spec": "order", "begins": True, "sender": sender})

    def test_a_row_never_raises(self) -> None:
        odd: Any
        for odd in (None, Unprintable(), "\ud800"):
            self.assertEqual(json.loads(outbox_row(odd, odd, begins=odd, service=odd, data=odd))["id"], "")
