"""Reports that a signal handler has raised an exception, even if the application catches it.

To an iterator and a `with` block, a caught Ctrl-C looks the same as a `break`.
"""

import signal
import threading
from collections.abc import Callable
from dataclasses import dataclass
from types import FrameType

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_listeners: set[Callable[[], None]] = set()


@dataclass
class _Wrapper:
    handler: Callable[[int, FrameType | None], object]

    def __call__(self, number: int, frame: FrameType | None) -> None:
        try:
            self.handler(number, frame)
        except BaseException:
            for listener in list(_listeners):
                listener()
            raise
        finally:
            _update_handlers()  # The handler may have installed another for the second signal.


def add_listener(listener: Callable[[], None]) -> None:
    """Has no effect outside the main thread, which is the only one that signals interrupt."""
    if threading.current_thread() is threading.main_thread():
        _listeners.add(listener)
        _update_handlers()


def remove_listener(listener: Callable[[], None]) -> None:
    _listeners.discard(listener)
    if threading.current_thread() is threading.main_thread():
        _update_handlers()


def _update_handlers() -> None:
    for number in _SIGNALS:
        handler = signal.getsignal(number)
        if isinstance(handler, _Wrapper):
            if not _listeners:
                signal.signal(number, handler.handler)
        elif _listeners and callable(handler):
            signal.signal(number, _Wrapper(handler))
