"""Rows, the lines of expected.txt, and their comparison.

The first word of a row is its name, and the rest is its value.
"""

import datetime
import difflib
from collections.abc import Iterator, Mapping
from typing import Any

Rows = Iterator[str]


def flatten(name: str, value: object) -> Rows:
    """Yields a row for each scalar in `value`, named by its path."""
    if isinstance(value, dict):
        for key in sorted(value):
            yield from flatten(f"{name}.{key}", value[key])
    elif isinstance(value, list | tuple):
        # Without the length, an extra item would pass as an added field.
        yield from flatten(f"{name}.length", len(value))
        for index, item in enumerate(value):
            yield from flatten(f"{name}.{index}", item)
    else:
        yield f"{name.replace(' ', '_')} {format_scalar(value)}"


def format_scalar(value: object) -> str:
    if isinstance(value, datetime.datetime):
        return value.strftime("%Y-%m-%d %H:%M:%S")
    # pika prints its 64-bit integers with the suffix L.
    return ascii(value).removesuffix("L")


def select(fields: Mapping[str, Any], names: str) -> dict[str, Any]:
    """Returns the fields with these space-separated names, where present."""
    return {name: fields[name] for name in names.split() if name in fields}


def row_name(row: str) -> str:
    return row.partition(" ")[0]


def differences(expected: list[str], actual: list[str]) -> list[str]:
    """Lists missing (-) and unexpected (+) rows. Order and repetition count.

    Rows with a name that is not expected are ignored: a later release may add fields.
    """
    names = {row_name(row) for row in expected}
    known = [row for row in actual if row_name(row) in names]
    matcher = difflib.SequenceMatcher(a=expected, b=known, autojunk=False)
    lines: list[str] = []
    for operation, start, end, known_start, known_end in matcher.get_opcodes():
        if operation != "equal":
            lines += [f"- {row}" for row in expected[start:end]]
            lines += [f"+ {row}" for row in known[known_start:known_end]]
    return lines
