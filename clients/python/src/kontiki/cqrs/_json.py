"""Converts values to JSON, and back by their type annotations."""

import dataclasses
import json
import types
import typing
from collections.abc import Container, Iterable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, TypeVar
from uuid import UUID

from kontiki.cqrs import _types
from kontiki.errors import InvalidError

T = TypeVar("T")

# The member that names the class of a dataclass, if its union could load it as another.
TAG = "kontiki.class"

_dump = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode

_FROM_TEXT: dict[object, Any] = {
    Decimal: Decimal,
    UUID: UUID,
    date: date.fromisoformat,
    # Python 3.10 does not parse "Z".
    datetime: lambda text: datetime.fromisoformat(text.replace("Z", "+00:00")),
}


def encode(value: object, tagged: Container[type] = ()) -> bytes:
    """Encodes without a check. The application's values go through `_round_trip.encode`."""
    try:
        return _dump(_simplify(value, tagged)).encode()
    except (TypeError, ValueError, RecursionError) as error:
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
    kind = _types.unwrap(kind)
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object or (origin is Literal and value in arguments):
        return value
    if origin in (typing.Union, types.UnionType):
        return _convert_union(value, arguments, path, ordered)
    if _types.is_model(origin):
        return _convert_model(value, origin, path)
    if isinstance(value, dict) and dataclasses.is_dataclass(origin):
        return _convert_dataclass(value, origin, path)
    if isinstance(value, dict) and _types.is_typed_dict(origin):
        return _convert_typed_dict(value, origin, path)
    if isinstance(value, list) and _types.is_named_tuple(origin):
        return _convert_named_tuple(value, origin, path)
    if isinstance(value, dict) and origin in (dict, Mapping):
        key, item = arguments or (str, Any)
        return {
            _convert_key(k, key, path): convert(v, item, f"{path}.{k}", ordered)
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


def _convert_union(value: object, kinds: tuple[Any, ...], path: str, ordered: bool) -> object:
    errors, matches = [], []
    for kind in kinds:
        try:
            matches.append(convert(value, kind, path, ordered))
        except InvalidError as error:
            errors.append(error)
        if matches and (ordered or not _types.is_record(matches[0])):
            return matches[0]
    if not matches:
        raise errors[0]
    names = set(value) if isinstance(value, dict) else None
    matches = [it for it in matches if _types.is_record(it)]
    matches = [it for it in matches if set(_types.fields(type(it))) == names] or matches
    if len(matches) > 1:
        classes = " and ".join(type(it).__name__ for it in matches)
        raise InvalidError(f"{path} fits {classes}: store it with put(key, value, kind)")
    return matches[0]


def _convert_dataclass(members: dict[str, Any], kind: Any, path: str) -> object:  # noqa: ANN401
    _check_tag(members, kind, path)
    values = {}
    for field in dataclasses.fields(kind):
        name, hint = field.name, _types.annotations(kind)[field.name]
        is_required = field.default is field.default_factory is dataclasses.MISSING
        if field.init and (name in members or is_required):
            if name not in members and type(None) not in typing.get_args(hint):
                raise InvalidError(f"{path}.{name} is missing")
            values[name] = convert(members.get(name), hint, f"{path}.{name}")
    return kind(**values)


def _convert_model(value: object, kind: Any, path: str) -> object:  # noqa: ANN401
    if isinstance(value, dict):
        _check_tag(value, kind, path)
        value = {name: member for name, member in value.items() if name != TAG}
    try:
        # A strict model accepts a date as text only from JSON.
        return kind.model_validate_json(json.dumps(value))
    except ValueError as error:
        raise InvalidError(f"{path} is not a valid {kind.__name__}: {error}") from None


def _convert_typed_dict(members: dict[str, Any], kind: Any, path: str) -> object:  # noqa: ANN401
    if missing := _types.required_keys(kind) - members.keys():
        raise InvalidError(f"{path}.{min(missing)} is missing")
    hints = _types.annotations(kind)
    return {k: convert(v, hints.get(k, Any), f"{path}.{k}") for k, v in members.items()}


def _convert_named_tuple(items: list[Any], kind: Any, path: str) -> object:  # noqa: ANN401
    names, hints = kind._fields, _types.annotations(kind)
    if not len(names) - len(kind._field_defaults) <= len(items) <= len(names):
        raise InvalidError(f"{path} has {len(items)} items, but {kind.__name__} has {len(names)}")
    pairs = zip(names, items, strict=False)
    return kind(*(convert(item, hints.get(name, Any), f"{path}.{name}") for name, item in pairs))


def _convert_key(text: str, kind: object, path: str) -> object:
    """A key is its own JSON form if that is text, and otherwise the encoding of that form."""
    try:
        return convert(text, kind, f"a key of {path}")
    except InvalidError as error:
        try:
            return convert(json.loads(text), kind, path)
        except ValueError:
            raise error from None


def _check_tag(members: dict[str, Any], kind: type, path: str) -> None:
    if members.get(TAG, kind.__name__) != kind.__name__:
        raise InvalidError(f"{path} has the class {members[TAG]!r:.60}, expected {kind.__name__}")


def _simplify(value: Any, tagged: Container[type]) -> object:  # noqa: ANN401
    """Returns the JSON form of a value. The `default` hook of `json` is not called for keys."""
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, dict):
        return {_simplify_key(k, tagged): _simplify(v, tagged) for k, v in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_simplify(item, tagged) for item in value]
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    kind: type = type(value)
    if _types.is_model(kind):
        members = value.model_dump(mode="json", by_alias=True, round_trip=True)
    elif dataclasses.is_dataclass(kind):
        members = {name: _simplify(getattr(value, name), tagged) for name in _types.fields(kind)}
    elif isinstance(value, Enum):
        return _simplify(value.value, tagged)
    else:
        raise TypeError(f"{kind.__name__} is not supported: use a dataclass or a pydantic 2 model")
    is_tagged = kind in tagged and isinstance(members, dict)
    return {TAG: kind.__name__, **members} if is_tagged else members


def _simplify_key(key: object, tagged: Container[type]) -> str:
    simple = _simplify(key, tagged)
    return simple if isinstance(simple, str) else _dump(simple)
