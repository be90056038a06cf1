"""One of several processes that write a wallet, for wallet_test.go. The balance is in a file, under its lock.

It takes a fixed number of steps at random times, and then ends. It fails if the client has met an error.
"""

import argparse
import fcntl
import os
import random
import sys
import time

from spex_client import Spex, SpexError

parser = argparse.ArgumentParser()
parser.add_argument("--wallet", required=True)
parser.add_argument("--balance-file", required=True)
parser.add_argument("--steps", type=int, required=True)
parser.add_argument("--seconds", type=float, required=True)
parser.add_argument("--seed", required=True)
parser.add_argument("--wrong-step", type=int, help="the step that adds a cent to the balance")
args = parser.parse_args()


def commit(file: int, change: int) -> int:
    """Change the balance, and return the new one."""
    fcntl.flock(file, fcntl.LOCK_EX)
    balance = int(os.pread(file, 20, 0)) + change
    os.pwrite(file, b"%20d" % balance, 0)
    fcntl.flock(file, fcntl.LOCK_UN)
    return balance


def main() -> None:
    errors: list[SpexError] = []
    spex = Spex(service="payments", on_error=errors.append)
    file = os.open(args.balance_file, os.O_RDWR)
    chance = random.Random(args.seed)
    began = time.monotonic()
    times = sorted(chance.uniform(began, began + args.seconds) for _ in range(args.steps))
    for n, at in enumerate(times):
        time.sleep(max(at - time.monotonic(), 0))
        amount = 100 * chance.randint(1, 999)  # whole units, so that no other order explains the wrong cent
        action, change = chance.choice([("deposit", amount), ("withdraw", -amount)])
        if n == args.wrong_step:
            change += 1
        balance = commit(file, change)
        spex.step(args.wallet, action, data={"amount": amount, "balance": balance})
    if not spex.close(timeout=60) or errors:
        sys.exit(f"{spex.stats}, and {len(errors)} errors, such as {errors[:3]}")


main()
