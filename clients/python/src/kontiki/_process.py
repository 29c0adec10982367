"""Handles `fork`, which copies no threads, and the exit of the process, which ends them."""

import atexit
import os
import sys
import threading
from collections.abc import Callable

from kontiki.errors import ClosedError

# Set once the exit hook has started. Nothing flushes the records that are sent after that.
exiting = threading.Event()

_flushes: set[Callable[[], None]] = set()
_finalizer_pid = 0


class Owner:
    """The process that has created an object with threads or open calls."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._pid = os.getpid()

    @property
    def is_current(self) -> bool:
        return self._pid == os.getpid()

    def check(self) -> None:
        if not self.is_current:
            raise ClosedError(
                f"the {self._name} belongs to process {self._pid}, and does not work after a "
                "fork: create it in the process that uses it"
            )


def after_fork(reset: Callable[[], object]) -> None:
    """Calls `reset` in each forked child."""
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=reset)


def flush_at_exit(flush: Callable[[], None]) -> None:
    """Calls `flush` when this process exits, unless it is cancelled."""
    global _finalizer_pid
    _flushes.add(flush)
    # A child of `multiprocessing` may end with `os._exit`, which skips `atexit`.
    if (util := sys.modules.get("multiprocessing.util")) and _finalizer_pid != os.getpid():
        _finalizer_pid = os.getpid()
        util.Finalize(None, _exit, exitpriority=0)


def cancel_flush(flush: Callable[[], None]) -> None:
    _flushes.discard(flush)


def _exit() -> None:
    exiting.set()
    while _flushes:
        try:
            _flushes.pop()()
        except Exception as error:
            # The application may have shut down its logging by now.
            print(f"kontiki: records may be lost at exit: {error}", file=sys.stderr)


atexit.register(_exit)
after_fork(_flushes.clear)
