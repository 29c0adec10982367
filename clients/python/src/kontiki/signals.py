"""Stops loops gracefully when the process is asked to end."""

import contextlib
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

from kontiki import _process
from kontiki.errors import InvalidError

# The signals and `stop` methods of each open block. The blocks of several tasks can overlap.
_blocks: dict[object, tuple[set[int], list[Callable[[], None]]]] = {}
_previous_handlers: dict[int, Any] = {}


class Stoppable(Protocol):
    """A worker, consumer, subscription, projector or saga runner, synchronous or not."""

    def stop(self) -> None: ...


@contextlib.contextmanager
def stop_on_signal(
    *loops: Stoppable, signals: Iterable[int] = (signal.SIGTERM, signal.SIGINT)
) -> Iterator[None]:
    """Within the block, SIGTERM and Ctrl-C call `stop`, so that the work in progress finishes.

    A second signal has its usual effect, and so can end a handler that hangs.
    """
    if threading.current_thread() is not threading.main_thread():
        raise InvalidError("only the main thread handles signals: call stop_on_signal there")
    token, numbers = object(), set(signals)
    _blocks[token] = numbers, [loop.stop for loop in loops]
    try:
        for number in numbers - _previous_handlers.keys():
            _previous_handlers[number] = signal.signal(number, _handle)
        yield
    finally:
        _end([token])


def _handle(number: int, _: object) -> None:
    chosen = {token: stops for token, (numbers, stops) in _blocks.items() if number in numbers}
    _end(chosen)
    for stops in chosen.values():
        for stop in stops:
            # The interrupted code may hold a lock that `stop` needs.
            threading.Thread(target=stop, name="kontiki-stop", daemon=True).start()


def _end(tokens: Iterable[object]) -> None:
    """Removes blocks, and restores the handlers of the signals that no block uses."""
    for token in list(tokens):
        _blocks.pop(token, None)
    used = {number for numbers, _ in list(_blocks.values()) for number in numbers}
    for number, handler in list(_previous_handlers.items()):
        if number not in used:
            signal.signal(number, handler or signal.SIG_DFL)
            _previous_handlers.pop(number, None)


# A child of a handler must still end when it is terminated.
_process.after_fork(lambda: _end(_blocks))
