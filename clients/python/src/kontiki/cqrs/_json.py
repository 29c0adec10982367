"""Converts dataclasses to JSON, and back by their type annotations."""

import dataclasses
import functools
import json
import types
import typing
from collections.abc import Container, Iterable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, TypeVar
from uuid import UUID

from kontiki.errors import InvalidError

T = TypeVar("T")

# The member that names the class of a dataclass, if its union could load it as another.
TAG = "kontiki.class"

_FROM_TEXT: dict[object, Any] = {
    Decimal: Decimal,
    UUID: UUID,
    date: date.fromisoformat,
    # Python 3.10 does not parse "Z".
    datetime: lambda text: datetime.fromisoformat(text.replace("Z", "+00:00")),
}


def encode(value: object, tagged: Container[type] = ()) -> bytes:
    """Encodes without a check. The application's values go through `_round_trip.encode`."""
    simplify = functools.partial(_simplify, tagged)
    try:
        text = json.dumps(
            value, default=simplify, allow_nan=False, ensure_ascii=False, separators=(",", ":")
        )
        return text.encode()
    except (TypeError, ValueError) as error:
        raise InvalidError(f"cannot encode {type(value).__name__} as JSON: {error}") from None


def decode(data: bytes, kind: type[T], subject: str, *, ordered: bool = True) -> T:
    """Decodes a value of the type `kind`. `subject` names it in the error."""
    try:
        value: T = convert(json.loads(data), kind, subject, ordered)
    except InvalidError:
        raise
    except (ValueError, RecursionError) as error:
        raise InvalidError(f"cannot decode {subject}: {error}") from None
    return value


def named(name: str, kinds: Iterable[type]) -> type:
    """Returns the class of an event, command or query: the one among `kinds` called `name`."""
    known = {kind.__name__: kind for kind in kinds}
    if name not in known:
        raise InvalidError(f"unknown type {name!r}, expected one of {', '.join(known)}")
    return known[name]


def decode_named(name: str, data: bytes, kinds: Iterable[type]) -> object:
    return decode(data or b"{}", named(name, kinds), name)


def convert(value: Any, kind: Any, path: str, ordered: bool = True) -> Any:  # noqa: ANN401
    """Converts parsed JSON to `kind`. Members that a dataclass does not have are ignored.

    With `ordered`, a union takes its first member that fits. That is only right if the writer knew
    the union, as it does for the fields of a dataclass.
    """
    kind = without_new_type(kind)
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object or (origin is Literal and value in arguments):
        return value
    if origin in (typing.Union, types.UnionType):
        return _convert_union(value, arguments, path, ordered)
    if isinstance(value, dict) and dataclasses.is_dataclass(origin):
        return _convert_dataclass(value, origin, path)
    if isinstance(value, dict) and origin in (dict, Mapping):
        key, item = arguments or (str, Any)
        return {
            convert(json.loads(k) if key is int else k, key, path): convert(
                v, item, f"{path}.{k}", ordered
            )
            for k, v in value.items()
        }
    if isinstance(value, list) and origin in (list, Sequence, tuple, set, frozenset):
        is_fixed = origin is tuple and arguments and arguments[-1] is not ...
        kinds = arguments if is_fixed else (arguments or (Any,))[:1] * len(value)
        if len(kinds) == len(value):
            items = [
                convert(value[i], item, f"{path}[{i}]", ordered) for i, item in enumerate(kinds)
            ]
            return items if origin is Sequence else origin(items)
    if type(value) is kind or (value is None and kind is None):
        return value
    try:
        if kind is float and type(value) is int:
            return float(value)
        if isinstance(value, str) and kind in _FROM_TEXT:
            return _FROM_TEXT[kind](value)
        if isinstance(origin, type) and issubclass(origin, Enum):
            return origin(value)
    except (ValueError, ArithmeticError):
        pass
    raise InvalidError(f"{path} is {value!r:.60}, expected {getattr(kind, '__name__', kind)}")


@functools.cache
def annotations(kind: type) -> dict[str, Any]:
    return typing.get_type_hints(kind)


def field_names(kind: type) -> set[str]:
    return {field.name for field in dataclasses.fields(kind)}


def without_new_type(kind: object) -> object:
    while hasattr(kind, "__supertype__"):
        kind = kind.__supertype__
    return kind


def _convert_union(value: object, kinds: tuple[Any, ...], path: str, ordered: bool) -> object:
    errors, matches = [], []
    for kind in kinds:
        try:
            matches.append(convert(value, kind, path, ordered))
        except InvalidError as error:
            errors.append(error)
        if matches and (ordered or not dataclasses.is_dataclass(matches[0])):
            return matches[0]
    if not matches:
        raise errors[0]
    assert isinstance(value, dict)
    matches = [it for it in matches if dataclasses.is_dataclass(it)]
    matches = [it for it in matches if field_names(type(it)) == value.keys()] or matches
    if len(matches) > 1:
        names = " and ".join(type(it).__name__ for it in matches)
        raise InvalidError(f"{path} fits {names}: store it with put(key, value, kind)")
    return matches[0]


def _convert_dataclass(members: dict[str, Any], kind: Any, path: str) -> object:  # noqa: ANN401
    if members.get(TAG, kind.__name__) != kind.__name__:
        raise InvalidError(f"{path} has the class {members[TAG]!r:.60}, expected {kind.__name__}")
    values = {}
    for field in dataclasses.fields(kind):
        name, hint = field.name, annotations(kind)[field.name]
        is_required = field.default is field.default_factory is dataclasses.MISSING
        if field.init and (name in members or is_required):
            if name not in members and type(None) not in typing.get_args(hint):
                raise InvalidError(f"{path}.{name} is missing")
            values[name] = convert(members.get(name), hint, f"{path}.{name}")
    return kind(**values)


def _simplify(tagged: Container[type], value: object) -> object:
    if dataclasses.is_dataclass(value):
        members = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        return {TAG: type(value).__name__, **members} if type(value) in tagged else members
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, set | frozenset):
        return list(value)
    raise TypeError(f"{type(value).__name__} is not supported: use a dataclass")
