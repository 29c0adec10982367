"""Converts dataclasses to JSON, and back by their type annotations."""

import dataclasses
import functools
import json
import types
import typing
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, TypeVar
from uuid import UUID

from kontiki.errors import InvalidError

T = TypeVar("T")

_FROM_TEXT: dict[object, Any] = {
    Decimal: Decimal,
    UUID: UUID,
    date: date.fromisoformat,
    # Python 3.10 does not parse "Z".
    datetime: lambda text: datetime.fromisoformat(text.replace("Z", "+00:00")),
}


def encode(value: object) -> bytes:
    try:
        text = json.dumps(
            value, default=_simplify, allow_nan=False, ensure_ascii=False, separators=(",", ":")
        )
        return text.encode()
    except (TypeError, ValueError) as error:
        raise InvalidError(f"cannot encode {type(value).__name__} as JSON: {error}") from None


def decode(data: bytes, kind: type[T], subject: str) -> T:
    """Decodes a value of the type `kind`. `subject` names it in the error."""
    try:
        value: T = convert(json.loads(data), kind, subject)
    except InvalidError:
        raise
    except (ValueError, RecursionError) as error:
        raise InvalidError(f"cannot decode {subject}: {error}") from None
    return value


def decode_named(name: str, data: bytes, kinds: Iterable[type]) -> object:
    """Decodes an event, command or query as the class among `kinds` that is called `name`."""
    known = {kind.__name__: kind for kind in kinds}
    if name not in known:
        raise InvalidError(f"unknown type {name!r}, expected one of {', '.join(known)}")
    return decode(data or b"{}", known[name], name)


def convert(value: Any, kind: Any, path: str) -> Any:  # noqa: ANN401
    """Converts parsed JSON to `kind`. Members that a dataclass does not have are ignored."""
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object or (origin is Literal and value in arguments):
        return value
    if origin in (typing.Union, types.UnionType):
        return _convert_union(value, arguments, path)
    if hasattr(kind, "__supertype__"):  # A NewType.
        return convert(value, kind.__supertype__, path)
    if isinstance(value, dict) and dataclasses.is_dataclass(origin):
        return _convert_dataclass(value, origin, path)
    if isinstance(value, dict) and origin in (dict, Mapping):
        key, item = arguments or (str, Any)
        return {
            convert(json.loads(k) if key is int else k, key, path): convert(v, item, f"{path}.{k}")
            for k, v in value.items()
        }
    if isinstance(value, list) and origin in (list, Sequence, tuple, set, frozenset):
        is_fixed = origin is tuple and arguments and arguments[-1] is not ...
        kinds = arguments if is_fixed else (arguments or (Any,))[:1] * len(value)
        if len(kinds) == len(value):
            items = [convert(value[i], item, f"{path}[{i}]") for i, item in enumerate(kinds)]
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


def _convert_union(value: object, kinds: tuple[Any, ...], path: str) -> object:
    errors = []
    for kind in kinds:
        try:
            return convert(value, kind, path)
        except InvalidError as error:
            errors.append(error)
    raise errors[0]


def _convert_dataclass(members: dict[str, Any], kind: Any, path: str) -> object:  # noqa: ANN401
    values = {}
    for field in dataclasses.fields(kind):
        name, hint = field.name, annotations(kind)[field.name]
        is_required = field.default is field.default_factory is dataclasses.MISSING
        if field.init and (name in members or is_required):
            if name not in members and type(None) not in typing.get_args(hint):
                raise InvalidError(f"{path}.{name} is missing")
            values[name] = convert(members.get(name), hint, f"{path}.{name}")
    return kind(**values)


def _simplify(value: object) -> object:
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, set | frozenset):
        return list(value)
    raise TypeError(f"{type(value).__name__} is not supported: use a dataclass")
