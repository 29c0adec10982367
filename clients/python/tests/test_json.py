import enum
import uuid
from dataclasses import dataclass, field
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Any, Literal

import pytest

import kontiki
from kontiki.cqrs import _json


class Color(enum.Enum):
    RED = "red"


@dataclass
class Line:
    quantity: int
    note: str | None
    tags: list[str] = field(default_factory=list)


@pytest.mark.parametrize(
    "kind, value",
    [
        (list[Line], [Line(2**64, "é", ["a"])]),
        (Line | None, None),
        (dict[int, Decimal], {7: Decimal("0.10")}),
        (dict[str, Any], {"a": [1, None]}),
        (tuple[date, float, bool], (date(2030, 1, 2), 0.5, True)),
        (tuple[Color, ...], (Color.RED, Color.RED)),
        (set[uuid.UUID], {uuid.uuid4()}),
        (datetime, datetime(2030, 1, 2, 3, tzinfo=timezone.utc)),
        (Literal["a", "b"], "b"),
    ],
)
def test_a_value_is_decoded_as_it_was_encoded(kind, value):
    assert _json.decode(_json.encode(value), kind, "value") == value


def test_added_and_optional_members_are_tolerated():
    assert _json.decode(b'{"quantity":1,"new":2}', Line, "line") == Line(1, None)


@pytest.mark.parametrize(
    "kind, data, error",
    [
        (Line, b"{}", "x.quantity is missing"),
        (Line, b'{"quantity":true}', "x.quantity is True, expected int"),
        (Line | None, b'{"quantity":1,"tags":[1]}', r"x.tags\[0\] is 1, expected str"),
        (Line, b"\xff", "cannot decode x"),
        (list, b"[" * 100_000, "cannot decode x"),
        (Decimal, b'"ten"', "expected Decimal"),
        (tuple[int, int], b"[1]", "expected tuple"),
        (Literal["a"], b'"b"', "x is 'b'"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_an_error_names_the_field(kind, data, error):
    with pytest.raises(kontiki.InvalidError, match=error):
        _json.decode(data, kind, "x")


@pytest.mark.parametrize("value", [float("nan"), object(), "\ud800"], ids=ascii)
def test_a_value_that_json_cannot_represent_is_refused(value):
    with pytest.raises(kontiki.InvalidError, match="cannot encode"):
        _json.encode(value)
