"""Assertions. Each has a name, so that shortening can tell one failure from another."""

import contextlib
from collections.abc import Callable, Iterator
from typing import TypeVar

from harness import wait_until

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
    # In a list, a false result also counts as a success.
    return wait_until(lambda: [check()], timeout_s=timeout_s, pause_s=0.2, retry_on=(Failure,))[0]


@contextlib.contextmanager
def refused(reason: str, *errors: type[Exception]) -> Iterator[None]:
    """Requires that the block raises one of `errors`."""
    try:
        yield
    except errors:
        return
    raise Failure("accepted", f"a request succeeded despite {reason}")
