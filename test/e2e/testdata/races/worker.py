"""A process of a subscription service, for races_test.go. It reads calls as lines of JSON, and answers each.

Its argument says what it sends to prove the order of steps: nothing, version or time.
"""

import json
import os
import random
import sys
import time

import psycopg
from spex_client import Spex

EVIDENCE = sys.argv[1]
db = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
spex = Spex()


def work(seconds: float) -> None:
    time.sleep(random.uniform(0, seconds))


def change(subscription: str, action: str, assignment: str, rest_of_request: float) -> None:
    """Commit a change, and report it at the end of the request."""
    update = f"UPDATE subscriptions SET {assignment}, version = version + 1 WHERE id = %s"
    [(version, at)] = db.execute(update + " RETURNING version, clock_timestamp()", [subscription])
    work(rest_of_request)
    if EVIDENCE == "version":
        spex.step(subscription, action, version=version)
    elif EVIDENCE == "time":
        spex.step(subscription, action, time=at)
    else:
        spex.step(subscription, action)


def is_active(subscription: str) -> bool:
    [(status,)] = db.execute("SELECT status FROM subscriptions WHERE id = %s", [subscription])
    return bool(status == "active")


def subscribe(subscription: str) -> None:
    db.execute("INSERT INTO subscriptions (id) VALUES (%s)", [subscription])
    spex.begin("subscription", subscription)


def activate(subscription: str) -> None:
    change(subscription, "activate", "status = 'active'", 0.03)


def cancel(subscription: str) -> None:
    work(0.012)
    change(subscription, "cancel", "status = 'cancelled'", 0.003)


def charge(subscription: str) -> None:
    """The bug: the subscription may be cancelled between the read and the update."""
    if is_active(subscription):
        work(0.012)
        change(subscription, "charge", "charged_while = status", 0.003)


def charge_once_active(subscription: str) -> None:
    while not is_active(subscription):
        work(0.002)
    charge(subscription)


CALLS = {call.__name__: call for call in (subscribe, activate, cancel, charge, charge_once_active)}

for line in sys.stdin:
    request = json.loads(line)
    answer = "ok"
    if request["call"] != "flush":
        CALLS[request["call"]](request["id"])
    elif not spex.flush(timeout=60):
        answer = "steps still wait"
    print(json.dumps(answer), flush=True)
