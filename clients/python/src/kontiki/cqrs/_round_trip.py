"""Encodes a value only if it will load as the same value.

JSON has no classes, so a union loads as its first member that fits. A dataclass for which that is
wrong or ambiguous gets a tag. All other values keep the plain form that other languages read.
"""

import functools
import json
import types
import typing
from collections import OrderedDict
from collections.abc import Collection, Iterator
from datetime import datetime
from enum import Enum
from typing import Any, NamedTuple

from kontiki.cqrs import _json, _types
from kontiki.errors import InvalidError

_COLLECTIONS = (list, tuple, set, frozenset)
_ABSENT = object()


def encode(value: object, kind: Any = Any, *, exact: bool = False) -> bytes:  # noqa: ANN401
    """Encodes a value that will be decoded as a `kind`, or raises `InvalidError`.

    Args:
        kind: With `Any`, each outermost dataclass is expected to be decoded as its own class.
        exact: Also refuse conversions such as from a tuple to a list, which `_structure` omits.
            An event can allow these, because `apply` only ever sees its decoded copy.
    """
    is_open = kind is not Any and _is_open(kind)
    root = _Place(type(value).__name__, _union_members(kind), "", is_open)
    tagged: set[type] = set()
    problem = ""
    while True:
        data, comparison = _json.encode(value, tagged), _Comparison(exact, set(tagged))
        try:
            problems = list(comparison.compare(value, _json.decode(data, kind, root.path), root))
        except Exception as error:  # Decoding runs the application's constructors.
            if exact or problem:
                raise InvalidError(problem or str(error)) from None
            return data  # A reader gets this error too, and not another value.
        problem = problems[0] if problems else ""
        if comparison.ambiguous != tagged:
            tagged = comparison.ambiguous
        elif problem:
            raise InvalidError(problem)
        else:
            return data


def may_have_tags(kind: object, seen: frozenset[type] = frozenset()) -> bool:
    """Whether a type has a union that chooses among dataclasses, at any depth."""
    kind = _types.unwrap(kind)
    origin, parts = typing.get_origin(kind) or kind, list(typing.get_args(kind))
    if origin in (typing.Union, types.UnionType) and sum(map(_has_dataclass, parts)) > 1:
        return True
    if isinstance(origin, type) and _types.has_fields(origin) and origin not in seen:
        seen |= {origin}
        parts += _types.annotations(origin).values()
    return any(may_have_tags(part, seen) for part in parts)


def _has_dataclass(kind: object) -> bool:
    kind = _types.unwrap(kind)
    is_dataclass = _types.is_record(typing.get_origin(kind) or kind)
    return is_dataclass or any(map(_has_dataclass, typing.get_args(kind)))


class _Place(NamedTuple):
    path: str
    # The classes among which the unions of the enclosing annotation choose.
    choices: tuple[Any, ...]
    # The enclosing field, as "Class.name"; empty outside any dataclass.
    field: str
    # Whether the enclosing annotation leaves a class open, as `Any` and a plain `dict` do.
    is_open: bool

    def item(self, key: object) -> "_Place":
        return self._replace(path=f"{self.path}[{key!r}]")


class _Comparison:
    """Describes the differences from a decoded copy, and collects the classes that need a tag."""

    def __init__(self, exact: bool, ambiguous: set[type]) -> None:
        self.ambiguous = ambiguous
        self._exact = exact

    def compare(self, value: object, loaded: object, at: _Place) -> Iterator[str]:
        if _types.is_record(value):
            yield from self._dataclass(value, loaded, at)
        elif type(value) is not type(loaded) and not self._may_convert(value, loaded, at):
            yield _changed(value, loaded, at)
        elif isinstance(value, dict) and isinstance(loaded, dict):
            if len(value) != len(loaded):
                yield f"{at.path} has keys that are the same in JSON: use keys of one type"
                self.ambiguous.update(type(key) for key in value if _types.is_record(key))
            for key, loaded_key in zip(value, loaded, strict=False):
                yield from self.compare(key, loaded_key, at._replace(path=f"a key of {at.path}"))
                yield from self.compare(value[key], loaded[loaded_key], at.item(key))
        elif isinstance(value, dict) and _types.is_record(loaded):
            yield from self._fields(value, loaded, at)
        elif isinstance(value, _COLLECTIONS) and isinstance(loaded, set | frozenset):
            yield from self._set(list(value), list(loaded), at)
        elif isinstance(value, _COLLECTIONS) and isinstance(loaded, list | tuple):
            if len(value) != len(loaded):
                yield _changed(value, loaded, at)
            for index, (item, loaded_item) in enumerate(zip(value, loaded, strict=False)):
                yield from self.compare(item, loaded_item, at.item(index))
        elif type(value) is type(loaded) and value != loaded and str(value) != str(loaded):
            yield _changed(value, loaded, at)
        elif self._exact and isinstance(value, datetime) and isinstance(loaded, datetime):
            if value.tzinfo != loaded.tzinfo:
                yield f"{at.path} would load with an offset instead of its time zone: use UTC"

    def _dataclass(self, value: Any, loaded: object, at: _Place) -> Iterator[str]:  # noqa: ANN401
        kind = type(value)
        is_plain = isinstance(loaded, dict) or (
            _types.is_model(kind) and not _types.is_record(loaded)
        )
        if is_plain and not at.field and kind not in at.choices:
            loaded = _json.convert(loaded, kind, at.path)
        if type(loaded) is not kind:
            self.ambiguous.add(kind)
            yield _changed(value, loaded, at)
            return
        # The first of two such classes loads correctly only until the union is reordered.
        if kind not in self.ambiguous and any(_also_fits(value, other) for other in at.choices):
            self.ambiguous.add(kind)
        members = {name: getattr(value, name) for name in _types.fields(kind)}
        if _types.is_model(kind):
            # A model has its own serializers, which may omit or mask a value.
            if value != loaded:
                changed = (f".{n}" for n in members if members[n] != getattr(loaded, n))
                yield (
                    f"{at.path}{next(changed, '')} would load with another value: check the "
                    "model's unions, aliases, validators, and secret, excluded or private fields"
                )
            if not self._exact:
                return
        if self._exact:
            for name, extra in getattr(value, "__dict__", {}).items():
                if name not in members and extra != getattr(loaded, name, _ABSENT):
                    yield f"{at.path}.{name} is not a field: declare it"
        yield from self._fields(members, loaded, at)

    def _fields(self, members: dict[str, object], loaded: object, at: _Place) -> Iterator[str]:
        kind: type = type(loaded)
        for name, (choices, is_open) in _field_annotations(kind).items():
            place = _Place(f"{at.path}.{name}", choices, f"{kind.__name__}.{name}", is_open)
            if not hasattr(loaded, name):
                yield f"{place.path} would not be loaded: remove init=False"
            elif name in members:
                yield from self.compare(members[name], getattr(loaded, name), place)

    def _set(self, items: list[object], loaded: list[object], at: _Place) -> Iterator[str]:
        by_data: dict[bytes, list[object]] = {}
        for item in loaded:
            by_data.setdefault(_json.encode(item), []).append(item)
        for item in items:
            problems = [f"{at.path} would load without its items"]
            for candidate in by_data.get(_json.encode(item), loaded):
                if not (problems := list(self.compare(item, candidate, at))):
                    break
            yield from problems

    def _may_convert(self, value: object, loaded: object, at: _Place) -> bool:
        """Whether a change of class is harmless."""
        if type(value) is int and type(loaded) is float:
            return value == loaded
        if type(value) is OrderedDict and type(loaded) is dict:
            return True
        if self._exact or value is None or loaded is None:
            return False
        if isinstance(value, list | tuple) and isinstance(loaded, list | tuple):
            # An array has no place for a tag.
            named = [it for it in (type(value), type(loaded)) if _types.is_named_tuple(it)]
            return len(named) < 2 and not any(it in at.choices for it in named)
        if isinstance(value, Enum):
            if isinstance(loaded, Enum) or type(value) in at.choices:
                return False
        elif type(value) in at.choices:
            return value == loaded
        if _types.is_record(loaded):
            return not any(_also_fits(loaded, other) for other in at.choices)
        # Only an annotation can ask for the JSON form, such as the text of a `Decimal`.
        return not (at.is_open and type(loaded) in (str, int, float, bool) and value != loaded)


def _changed(value: object, loaded: object, at: _Place) -> str:
    if type(value) is type(loaded):
        return f"{at.path} would load with another value: check init=False and __post_init__"
    return (
        f"{at.path} has the class {type(value).__name__}, but would load as "
        f"{type(loaded).__name__}: annotate its exact class, or use a union of dataclasses"
    )


def _is_open(kind: object) -> bool:
    """Whether a part of an annotation may load any JSON as it is."""
    kind = _types.unwrap(kind)
    if arguments := typing.get_args(kind):
        return any(map(_is_open, arguments))
    kind = typing.get_origin(kind) or kind
    if kind is Any or kind is object:
        return True
    return isinstance(kind, type) and issubclass(kind, Collection) and not issubclass(kind, str)


def _also_fits(value: object, other: type) -> bool:
    """Whether another dataclass has the same fields, and accepts their values."""
    kind: type = type(value)
    if other is kind or not _types.is_record(other):
        return False
    if set(_types.fields(other)) != set(_types.fields(kind)):
        return False
    try:
        _json.convert(json.loads(_json.encode(value)), other, "")
    except Exception:  # Its constructor may refuse the values in any way.
        return False
    return True


@functools.cache
def _field_annotations(kind: type) -> dict[str, tuple[tuple[Any, ...], bool]]:
    """Returns the `choices` and `is_open` of each field's place."""
    hints = _types.annotations(kind)
    return {it: (_union_members(hints[it]), _is_open(hints[it])) for it in _types.fields(kind)}


def _union_members(kind: object, seen: tuple[object, ...] = ()) -> tuple[Any, ...]:
    """Returns the members of all unions in an annotation, except for a plain `X | None`."""
    kind = _types.unwrap(kind)
    arguments = [_types.unwrap(it) for it in typing.get_args(kind) if it is not type(None)]
    parts = arguments + ([] if kind in seen else _types.item_kinds(kind))
    members = [member for part in parts for member in _union_members(part, (*seen, kind))]
    if len(arguments) > 1 and typing.get_origin(kind) in (typing.Union, types.UnionType):
        # A TypedDict has no class at run time, so only those of its items show a wrong choice.
        items = [item for argument in arguments for item in _types.item_kinds(argument)]
        members += [typing.get_origin(it) or it for it in arguments + items]
        members += [dict] if any(map(_types.is_typed_dict, arguments)) else []
    return tuple(members)
