"""Records and restores what JSON omits from a snapshot: shared objects and `OrderedDict`."""

import functools
from collections import OrderedDict
from typing import Any

from kontiki.cqrs import _types
from kontiki.errors import InvalidError

# Names of fields, and positions in collections.
Path = list[str | int]
# A place, and the earlier place that has the same object; `None` for an `OrderedDict`.
Structure = list[tuple[Path, Path | None]]


def describe(state: object) -> Structure:
    """Describes a state without cycles. Raises `InvalidError` if it could not be restored."""
    structure: Structure = []
    seen: dict[int, tuple[Path, bool]] = {}

    def visit(value: object, path: Path, in_tuple: bool, in_set: bool) -> None:
        first, first_in_set = seen.get(id(value), (None, False))
        if first or type(value) is OrderedDict:
            if in_tuple or in_set or first_in_set:
                where = ".".join(map(str, [type(state).__name__, *path]))
                raise InvalidError(
                    f"{where} is a shared object or an OrderedDict in a tuple or set: use a list"
                )
            structure.append((path, first))
        if first:
            return
        if type(value).__hash__ in (None, object.__hash__) and value is not None:
            seen[id(value)] = path, in_set
        in_set = in_set or isinstance(value, set | frozenset)
        for step, child in _children(value).items():
            visit(child, [*path, step], isinstance(value, tuple), in_set)

    visit(state, [], False, False)
    return structure


def restore(state: object, structure: Structure) -> None:
    """Applies a description to a decoded state. Raises `InvalidError` if it does not fit."""
    # Each entry keeps its dict alive, so that the id is not reused.
    keys: dict[int, tuple[object, list[object]]] = {}

    def key(parent: object, position: int) -> object:
        if not isinstance(parent, dict):
            return position
        if id(parent) not in keys:
            keys[id(parent)] = parent, list(parent)
        return keys[id(parent)][1][position]

    def child(parent: Any, step: str | int) -> Any:  # noqa: ANN401
        return getattr(parent, step) if isinstance(step, str) else parent[key(parent, step)]

    for path, first in structure:
        try:
            parent: Any = functools.reduce(child, path[:-1], state)
            step = path[-1]
            decoded = child(parent, step)
            value = functools.reduce(child, first, state) if first else OrderedDict(decoded)
            if isinstance(step, str):
                object.__setattr__(parent, step, value)  # The dataclass may be frozen.
            else:
                parent[key(parent, step)] = value
        except (AttributeError, LookupError, TypeError) as error:
            raise InvalidError(f"its structure does not fit at {path}: {error}") from None


def _children(value: object) -> dict[Any, object]:
    if _types.is_record(value):
        return {name: getattr(value, name) for name in _types.fields(type(value))}
    if isinstance(value, dict):
        return dict(enumerate(value.values()))
    return dict(enumerate(value)) if isinstance(value, list | tuple | set | frozenset) else {}
