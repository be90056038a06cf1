"""Tells the exceptions with which a host ends a job from those that the client must keep from its caller."""

import signal
import traceback
from functools import partial
from types import CodeType


def reraise_if_from_signal(error: BaseException) -> None:
    """Raise a caught exception again if a signal handler has raised it, as those of RQ and Celery do for a timeout.

    Its type cannot tell: a handler may raise anything, and so may a value of the caller.
    """
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if len(frames) < 2:  # the first is the one that has caught it, and looking up the handlers is slow
        return
    handlers = {_code_of(signal.getsignal(number)) for number in range(1, signal.NSIG)}
    if any(frame.f_code in handlers for frame in frames):
        raise error


def _code_of(handler: object) -> CodeType | None:
    if not callable(handler):
        return None
    if isinstance(handler, partial):
        return _code_of(handler.func)
    function = handler if hasattr(handler, "__code__") else handler.__call__
    return getattr(function, "__code__", None)
