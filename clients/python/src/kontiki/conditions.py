"""The conditions of an append, and the states of streams that they are checked against."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Revision:
    """Expects the last event of a stream to have this revision. The first event has 0."""

    revision: int


@dataclass(frozen=True)
class Count:
    """Expects that this many events were ever appended to a stream; 0 for a new one."""

    count: int


Expected = Literal["any", "no-stream", "exists"] | Revision | Count
StreamStatus = Literal["not-found", "exists", "deleted", "tombstoned"]


@dataclass(frozen=True)
class Tagged:
    """Selects the events that have all of `tags` and, if any are given, one of `types`."""

    tags: str | Sequence[str]
    types: str | Sequence[str] = ()


# Selects the events that match any item.
TagQuery = Tagged | Sequence[Tagged]


@dataclass(frozen=True)
class TagCondition:
    """Expects no match of `query` after a position: the `head` of the read that was decided on."""

    query: TagQuery
    after: int = 0


@dataclass(frozen=True)
class StreamInfo:
    """The state and limits of a stream. A limit of 0 means none.

    Attributes:
        count: Number of events ever appended: the last revision plus one.
        position: The position of the last event, or 0.
    """

    status: StreamStatus
    count: int
    position: int
    count_max: int
    age_max: float
    truncate_before: int


@dataclass(frozen=True)
class Conflict:
    """A condition that does not hold.

    For the tag condition, `stream` is None and `actual` is the position of an event that matches.
    """

    stream: str | None
    expected: Expected | TagCondition
    actual: StreamInfo | int
