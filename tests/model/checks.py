"""Assertions. Each has a name, so that shortening can tell one failure from another."""

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

T = TypeVar("T")


class Failure(Exception):
    def __init__(self, check: str, detail: str) -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check


def require(holds: object, check: str, detail: str) -> None:
    if not holds:
        raise Failure(check, detail)


def equal(check: str, subject: str, actual: object, expected: object) -> None:
    if actual != expected:
        detail = f"{subject} is {actual!r:.400}, expected {expected!r:.400}"
        raise Failure(check, detail)


def eventually(check: Callable[[], T], timeout_s: float) -> T:
    """Repeats a check until it passes, and otherwise raises its last failure."""
    deadline = time.monotonic() + timeout_s
    pause_s = 0.005
    while True:
        try:
            return check()
        except Failure:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, 0.2)


@contextlib.contextmanager
def refused(reason: str, *errors: type[Exception]) -> Iterator[None]:
    """Requires that the block raises one of `errors`."""
    try:
        yield
    except errors:
        return
    raise Failure("accepted", f"a request succeeded despite {reason}")
