"""Inspects the classes that have named fields: dataclasses, models, NamedTuple and TypedDict."""

import dataclasses
import functools
import sys
import typing
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


def _cache(function: Callable[[Any], T]) -> Callable[[Any], T]:
    """Hides the signature of `functools.cache`, for which mypy finds classes unhashable."""
    return functools.cache(function)


def is_model(kind: object) -> bool:
    """Whether this is a pydantic 2 model class. A program that has one has imported pydantic."""
    return (
        hasattr(kind, "model_validate_json")
        and isinstance(kind, type)
        and issubclass(kind, getattr(sys.modules.get("pydantic"), "BaseModel", ()))
    )


def is_record(it: object) -> bool:
    """Whether this is a dataclass or model, or an instance of one. Only these can have a tag."""
    return dataclasses.is_dataclass(it) or is_model(it if isinstance(it, type) else type(it))


def is_named_tuple(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "_field_defaults")


def is_typed_dict(kind: object) -> bool:
    # `typing.is_typeddict` does not know the class of `typing_extensions`.
    return isinstance(kind, type) and hasattr(kind, "__required_keys__")


def has_fields(kind: object) -> bool:
    return is_record(kind) or is_named_tuple(kind) or is_typed_dict(kind)


@_cache
def fields(kind: Any) -> tuple[str, ...]:  # noqa: ANN401
    """Returns the fields that are attributes, in order."""
    if is_model(kind):
        return tuple(kind.model_fields)
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    return tuple(kind._fields) if is_named_tuple(kind) else ()


@_cache
def annotations(kind: Any) -> dict[str, Any]:  # noqa: ANN401
    if is_model(kind):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    return typing.get_type_hints(kind)


def item_kinds(kind: object) -> list[object]:
    """Returns the types of the items of a NamedTuple or TypedDict, and otherwise none."""
    has_items = is_named_tuple(kind) or is_typed_dict(kind)
    return [unwrap(hint) for hint in annotations(kind).values()] if has_items else []


@_cache
def required_keys(kind: Any) -> frozenset[str]:  # noqa: ANN401
    # `__required_keys__` overlooks the qualifiers in postponed annotations.
    return frozenset(
        name
        for name, hint in typing.get_type_hints(kind, include_extras=True).items()
        if _qualifier(hint) == "Required"
        or (name in kind.__required_keys__ and _qualifier(hint) != "NotRequired")
    )


def unwrap(kind: object) -> object:
    """Removes `NewType`, and the qualifiers that an older `get_type_hints` does not know."""
    while not isinstance(kind, type):
        if hasattr(kind, "__supertype__"):
            kind = kind.__supertype__
        elif _qualifier(kind) in ("Required", "NotRequired", "ReadOnly"):
            kind = typing.get_args(kind)[0]
        else:
            break
    return kind


def _qualifier(kind: object) -> object:
    return getattr(typing.get_origin(kind), "_name", None)
