"""Refuses callbacks whose work would be lost, because nothing awaits or reads their result."""

import asyncio
import inspect
from collections.abc import AsyncGenerator, Callable, Generator
from concurrent.futures import Future
from typing import TypeVar

from kontiki.errors import InvalidError

T = TypeVar("T")


class NotRunError(TypeError):
    """A callback has returned its work. Not an `InvalidError`, which would blame the input."""


def check(callback: object, name: str) -> None:
    """Refuses a function whose body does not run when it is called."""
    kinds = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    if any(is_kind(callback) or is_kind(type(callback).__call__) for is_kind in kinds):
        raise InvalidError(f"{name} is an async or generator function: use a plain one")


def check_async(callback: object, name: str) -> None:
    """Refuses a function whose body does not run when it is called and awaited."""
    if inspect.isgeneratorfunction(callback) or inspect.isasyncgenfunction(callback):
        raise InvalidError(f"{name} is a generator function: use an async one without yield")


async def awaited(result: object, name: str) -> object:
    """Like `completed` on asyncio, where it first awaits the result."""
    while isinstance(result, Future) or inspect.isawaitable(result):
        result = await (asyncio.wrap_future(result) if isinstance(result, Future) else result)
    return completed(result, name)


def completed(result: T, name: str) -> T:
    """Returns the result of a callback, unless it is work that has yet to run."""
    for item in result if isinstance(result, list | tuple) else (result,):
        if inspect.isawaitable(item) or isinstance(item, Generator | AsyncGenerator | map):
            if inspect.iscoroutine(item):
                item.close()
            raise NotRunError(
                f"{name} returned a {type(item).__name__}, which nothing runs: finish the work "
                "before returning, for example with await or asyncio.run()"
            )
    return result


def call(callback: Callable[..., object], name: str, *arguments: object) -> None:
    """Calls a function that must act on its arguments, and return nothing."""
    if (result := completed(callback(*arguments), name)) is not None:
        # Not an InvalidError, which would blame the input.
        raise TypeError(
            f"{name} returned a {type(result).__name__}, expected None: make changes by calls "
            "such as record() or put(), in a plain function"
        )
