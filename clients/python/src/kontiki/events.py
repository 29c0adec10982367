"""Events and filters, and their forms in the gRPC API."""

import uuid
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta, timezone

from kontiki.conditions import (
    Count,
    Expected,
    Revision,
    StreamInfo,
    StreamStatus,
    TagCondition,
    Tagged,
    TagQuery,
)
from kontiki.errors import InvalidError
from kontiki.messages import Data, to_bytes
from kontiki.v1 import events_pb2 as pb

DEFAULT_STORE = "_events"

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_STATUSES: dict[int, StreamStatus] = {
    pb.STREAM_STATUS_EXISTS: "exists",
    pb.STREAM_STATUS_DELETED: "deleted",
    pb.STREAM_STATUS_TOMBSTONED: "tombstoned",
}


@dataclass(frozen=True, slots=True)
class NewEvent:
    """An event to append. It gets its `id` here, so appending the same object again is harmless."""

    stream: str
    type: str
    data: Data = b"{}"
    _: KW_ONLY
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    metadata: Data = b""
    content_type: str = "application/json"
    tags: str | Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Event:
    """A stored event.

    Attributes:
        revision: Its number in the stream, from 0.
        position: Its number in the store, from 1.
        time: The time of the append, in UTC. It never decreases with the position.
        convert_error: The reason why `data` is unchanged, if the reader's `Conversion` failed.
        removal: 0 for a stored event. Otherwise this is a placeholder from a `complete` read, and
            the value is the number of the store's removal that included the event. A placeholder
            has only the stream, type, revision, position and time.
    """

    stream: str
    type: str
    data: bytes
    id: str
    metadata: bytes
    content_type: str
    tags: tuple[str, ...]
    revision: int
    position: int
    time: datetime
    convert_error: str | None = None
    removal: int = 0


@dataclass(frozen=True)
class Appended:
    """The result of an append.

    Attributes:
        position: The position of the last event.
        revisions: For each stream, the revision of the last event that was appended to it.
        duplicate: Whether an earlier append or attempt stored the events. The rest is its result.
    """

    position: int
    revisions: dict[str, int]
    duplicate: bool


@dataclass(frozen=True, kw_only=True)
class EventFilter:
    """Selects the events that match any of the stream fields and any of the type fields.

    A regular expression matches anywhere in the text. `include_system` also selects the events
    that alter and delete streams.
    """

    streams: str | Sequence[str] = ()
    stream_prefixes: str | Sequence[str] = ()
    stream_regex: str = ""
    types: str | Sequence[str] = ()
    type_prefixes: str | Sequence[str] = ()
    type_regex: str = ""
    include_system: bool = False


def to_epoch_ms(time: datetime) -> int:
    """Rounds down."""
    if time.utcoffset() is None:
        raise InvalidError(f"time {time} has no time zone: set one, such as timezone.utc")
    return (time - _EPOCH) // timedelta(milliseconds=1)


def from_epoch_ms(time_ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=time_ms)


def encode_append(
    store: str,
    events: NewEvent | Iterable[NewEvent],
    expect: Mapping[str, Expected] | None,
    unless: TagCondition | None,
) -> pb.AppendRequest:
    request = pb.AppendRequest(store=store)
    for event in [events] if isinstance(events, NewEvent) else events:
        request.events.add(
            stream=event.stream,
            # The node would generate another id for each attempt.
            id=event.id or str(uuid.uuid4()),
            type=event.type,
            data=to_bytes(event.data),
            metadata=to_bytes(event.metadata),
            content_type=event.content_type,
            tags=_texts(event.tags),
        )
    request.conditions.extend(encode_condition(*item) for item in (expect or {}).items())
    if unless is not None:
        condition = pb.TagCondition(query=encode_query(unless.query), after=unless.after)
        request.tag_condition.CopyFrom(condition)
    return request


def encode_condition(stream: str, expected: Expected) -> pb.StreamCondition:
    match expected:
        case "any":
            return pb.StreamCondition(stream=stream)
        case "no-stream":
            return pb.StreamCondition(stream=stream, no_stream=True)
        case "exists":
            return pb.StreamCondition(stream=stream, exists=True)
        case Revision(revision) if revision >= 0:
            return pb.StreamCondition(stream=stream, revision=revision)
        case Count(count) if count >= 0:
            return pb.StreamCondition(stream=stream, count=count)
    raise InvalidError(
        f"invalid expectation {expected!r} for stream {stream!r}: use 'any', 'no-stream', "
        "'exists', or a Revision or Count of 0 or more"
    )


def encode_query(query: TagQuery) -> pb.TagQuery:
    items = [query] if isinstance(query, Tagged) else query
    return pb.TagQuery(
        items=[pb.TagQuery.Item(tags=_texts(item.tags), types=_texts(item.types)) for item in items]
    )


def encode_filter(f: EventFilter | None) -> pb.EventFilter | None:
    if f is None:
        return None
    return pb.EventFilter(
        stream=_match(f.streams, f.stream_prefixes, f.stream_regex),
        type=_match(f.types, f.type_prefixes, f.type_regex),
        include_system=f.include_system,
    )


def decode_event(event: pb.Event) -> Event:
    return Event(
        stream=event.stream,
        type=event.type,
        data=event.data,
        id=event.id,
        metadata=event.metadata,
        content_type=event.content_type,
        tags=tuple(event.tags),
        revision=event.revision,
        position=event.position,
        time=from_epoch_ms(event.time_ms),
        convert_error=event.convert_error or None,
        removal=event.removal,
    )


def decode_appended(response: pb.AppendResponse) -> Appended:
    revisions = {last.stream: last.revision for last in response.streams}
    return Appended(response.position, revisions, response.duplicate)


def decode_stream(stream: pb.StreamDescription) -> StreamInfo:
    return StreamInfo(
        status=_STATUSES.get(stream.status, "not-found"),
        count=stream.count,
        position=stream.position,
        count_max=stream.count_max,
        age_max=stream.age_ms_max / 1000,
        truncate_before=stream.truncate_before,
    )


def _match(values: str | Sequence[str], prefixes: str | Sequence[str], regex: str) -> pb.TextMatch:
    return pb.TextMatch(values=_texts(values), prefixes=_texts(prefixes), regex=regex)


def _texts(texts: str | Sequence[str]) -> Sequence[str]:
    return [texts] if isinstance(texts, str) else texts
