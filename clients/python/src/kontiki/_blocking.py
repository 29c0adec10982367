"""Derives the synchronous API from the coroutines that hold the package's logic.

On a synchronous connection, every wait blocks its thread instead of suspending. A coroutine then
finishes in its first step, and needs no event loop.
"""

import inspect
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Concatenate, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")
U = TypeVar("U")


def run(work: Awaitable[T]) -> T:
    """Returns the result of a coroutine that never suspends."""
    try:
        next(work.__await__())
    except StopIteration as finished:
        result: T = finished.value
        return result
    raise AssertionError("a synchronous call has awaited an event loop")


def iterate(items: AsyncIterator[T]) -> Iterator[T]:
    """Yields the items of an async generator that never suspends."""
    # An event loop in this thread would register the generator, and close it at its own end.
    hooks = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(None, None)
    try:
        step = anext(items)
    finally:
        sys.set_asyncgen_hooks(*hooks)
    while True:
        try:
            yield run(step)
        except StopAsyncIteration:
            return
        step = anext(items)


def adapted(
    method: Callable[Concatenate[Any, P], T], convert: Callable[[T], U]
) -> Callable[Concatenate[Any, P], U]:
    """Returns a method that calls `method` on `self._core`, and converts its result."""

    def call(self: Any, /, *arguments: P.args, **keywords: P.kwargs) -> U:  # noqa: ANN401
        return convert(method(self._core, *arguments, **keywords))

    # Not `functools.wraps`: `unittest.mock` follows `__wrapped__`, and would find a coroutine.
    call.__name__, call.__doc__ = method.__name__, method.__doc__
    call.__module__ = method.__module__
    call.__qualname__ = method.__qualname__.removeprefix("Async")
    signature = inspect.signature(method)
    vars(call)["__signature__"] = signature.replace(return_annotation=signature.empty)
    return call


def blocking(
    method: Callable[Concatenate[Any, P], Awaitable[T]],
) -> Callable[Concatenate[Any, P], T]:
    """Returns the synchronous form of a coroutine method of `self._core`."""
    return adapted(method, run)
