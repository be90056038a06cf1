#!/usr/bin/env python3
"""Three services report one order, and what they report arrives in the wrong order.

    spex dev                                         # in another terminal
    python3 docs/examples/python/chain_example.py    # or with another address as its argument

Needs nothing but Python 3.8. A service with OpenTelemetry has the baggage of a message at
hand, and its broker passes it on: then only follow() is left to write.
"""
import datetime, json, os, sys, urllib.request, uuid
from urllib.parse import quote

BASE = (sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:7380") + "/v1/namespaces/default"


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def call(method, path, body=None, baggage=""):
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "baggage": baggage, "Spex-Sent-At": now()}
    with urllib.request.urlopen(urllib.request.Request(BASE + path, data, headers, method=method), timeout=10) as answer:
        return json.load(answer)


def report(order, action, event_time, request_id, baggage):
    """Reports a step. It follows from those that the baggage of the message names."""
    step = {"action": action, "event_time": event_time, "request_id": request_id}
    answer = call("POST", "/instances/" + quote(order, safe="") + "/transitions", step, baggage)
    print(action, "waits for " + ", ".join(answer["held"]["waits_for"]) if answer["held"] else "is step " + answer["seq"])


def follow(baggage, order, request_id):
    """Returns the baggage for the messages that a step leads to."""
    others = [m for m in baggage.split(",") if m and m.split("=")[0].strip() != "spex"]
    member = quote(quote(order, safe="") + "=" + quote(request_id, safe=""), safe="")
    return ",".join(others + ["spex=" + member])


with open(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "order.yaml"), "rb") as specification:
    call("POST", "/specifications", specification.read())

order = "chain/" + str(uuid.uuid4())
cart, payment, parcel = (name + "-" + str(uuid.uuid4())[:8] for name in ("cart", "payment", "parcel"))
begun, checked_out, paid, shipped = (now() for _ in range(4))
to_payment = follow("user=ann", order, cart)
to_parcels = follow(to_payment, order, payment)

# The parcel service is the fastest, and the one that began the order the slowest.
report(order, "ship", shipped, parcel, to_parcels)
report(order, "pay", paid, payment, to_payment)
call("POST", "/instances", {"spec": "order", "id": order, "event_time": begun, "request_id": "begin"})
report(order, "checkout", checked_out, cart, follow("user=ann", order, "begin"))

for step in call("GET", "/instances/" + quote(order, safe="") + "/history")["steps"]:
    print(step["seq"], step["action"], "->", step["state"], step["conformance"])
