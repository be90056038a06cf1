"""What the client must know about the programs that start and end its process."""

import multiprocessing
import os
import sys
import threading
from collections.abc import Callable
from typing import NoReturn


def runtime() -> tuple[int, object]:
    """Return a key that changes when the locks and threads so far become useless: by a fork, or by gevent's patch."""
    return os.getpid(), threading.Lock


def may_start_threads() -> bool:
    """Say whether a thread would run, and do no harm.

    uWSGI forks in C, so a worker can hang if the process that loads the application has a thread.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):
        return True
    will_fork = uwsgi.worker_id() == 0 and uwsgi.mule_id() == 0
    return not will_fork and not _uwsgi_starves_threads()


def _uwsgi_starves_threads() -> bool:
    """Without threads enabled, a worker keeps the interpreter's lock between requests, unless its loop is gevent."""
    uwsgi = sys.modules.get("uwsgi")
    return uwsgi is not None and not getattr(uwsgi, "has_threads", True) and "gevent" not in uwsgi.opt


def warning_for_host(has_directory: bool) -> str | None:
    """Say what the user must change, if the client cannot work as usual in this process."""
    if _uwsgi_starves_threads():
        return "uWSGI runs no threads, so each step waits for Spex: start uWSGI with --enable-threads"
    if multiprocessing.current_process().daemon and not has_directory:
        return (
            "this worker loses its unsent steps if its pool terminates it, as Celery and 'with Pool()' can: "
            "set SPEX_QUEUE_DIR, or call flush at the end of each task"
        )
    return None


def may_have_ended_workers() -> bool:
    """Say whether a pool of this process may have terminated its workers, whose last files are still young."""
    return "multiprocessing.pool" in sys.modules and multiprocessing.parent_process() is None


def before_work_horse_ends(finish: Callable[[], None]) -> None:
    """If RQ has started this process for a job, call `finish` at its end. RQ calls os._exit, and offers no hook."""
    if "rq" not in sys.modules or "RQ_JOB_ID" not in os.environ:
        return
    horse = os.getpid()
    exit_now = os._exit

    def finish_and_exit(status: int) -> NoReturn:
        try:
            if os.getpid() == horse:
                finish()
        finally:
            exit_now(status)

    os._exit = finish_and_exit
