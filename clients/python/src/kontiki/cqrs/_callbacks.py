"""Refuses callbacks whose work would be lost, because nothing awaits or reads their result."""

import inspect
from collections.abc import Callable

from kontiki.errors import InvalidError


def check(callback: object, name: str) -> None:
    """Refuses a function whose body does not run when it is called."""
    kinds = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    if any(is_kind(callback) for is_kind in kinds):
        raise InvalidError(f"{name} is an async or generator function: use a plain one")


def call(callback: Callable[..., object], name: str, *arguments: object) -> None:
    """Calls a function that must act on its arguments, and return nothing."""
    if (result := callback(*arguments)) is not None:
        # Not an InvalidError, which would blame the input.
        raise TypeError(
            f"{name} returned a {type(result).__name__}, expected None: make changes by calls "
            "such as record() or put(), in a plain function"
        )
