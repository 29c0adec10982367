"""Appends to an event store, reads it, and subscribes to it."""

from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from kontiki import events as codec
from kontiki._blocking import adapted, blocking, iterate, run
from kontiki._connection import BaseConnection
from kontiki.conditions import Conflict, Expected, StreamInfo, TagCondition, TagQuery
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import AppendConflictError, InvalidError, from_proto
from kontiki.events import Appended, Event, EventFilter, NewEvent
from kontiki.messages import to_ms
from kontiki.subscription import AsyncEventSubscription
from kontiki.subscription import EventSubscription as EventSubscription
from kontiki.v1 import events_pb2 as pb

_PAGE_EVENTS = 1000


@dataclass(frozen=True)
class EventPage:
    """Consecutive events of a read. It may be empty although more follow.

    Attributes:
        next: The `start` of the following page, or None if no events remain.
        head: The position of the store's last event when the page was read.
        stream: The state of the stream, if one was read.
        removals: The number of removals so far, in a `complete` read of the whole store.
    """

    events: tuple[Event, ...]
    next: int | None
    head: int
    stream: StreamInfo | None
    removals: int = 0


class AsyncEventReader:
    """`EventReader` for asyncio."""

    first: EventPage

    def __init__(
        self,
        connection: BaseConnection,
        request: pb.ReadEventsRequest,
        limit: int,
        convert: Conversion | None = None,
    ) -> None:
        self._connection = connection
        self._request = request
        self._limit = limit
        self._metadata = metadata_of(convert)

    async def __aiter__(self) -> AsyncIterator[Event]:
        async for page in self.pages():
            for event in page.events:
                yield event

    @property
    def head(self) -> int:
        """The position of the store's last event when the read began, for a `TagCondition`."""
        return self.first.head

    async def pages(self) -> AsyncIterator[EventPage]:
        """Yields each page, from the first."""
        page, remaining = self.first, self._limit
        while True:
            yield page
            remaining -= len(page.events)
            if page.next is None or remaining <= 0:
                return
            page = await self._fetch(page.next, remaining)

    async def _fetch(self, start: int | None, limit: int) -> EventPage:
        request = pb.ReadEventsRequest()
        request.CopyFrom(self._request)
        request.MergeFrom(pb.ReadEventsRequest(start=start, limit=min(limit, _PAGE_EVENTS)))
        page = await self._connection.call_async(
            "Events/Read", request, pb.ReadEventsResponse, idempotent=True, metadata=self._metadata
        )
        return EventPage(
            tuple(map(codec.decode_event, page.events)),
            page.next if page.HasField("next") else None,
            page.head,
            codec.decode_stream(page.stream) if page.HasField("stream") else None,
            page.removals,
        )


class EventReader:
    """The result of `EventStore.read`: an iterable of events, which fetches pages as needed.

    Attributes:
        first: The first page.
    """

    def __init__(self, reading: Awaitable[AsyncEventReader]) -> None:
        self._core = run(reading)
        self.first = self._core.first

    def __iter__(self) -> Iterator[Event]:
        return (event for page in self.pages() for event in page.events)

    @property
    def head(self) -> int:
        """The position of the store's last event when the read began, for a `TagCondition`."""
        return self.first.head

    pages = adapted(AsyncEventReader.pages, iterate)


class AsyncEventStore:
    """`EventStore` for asyncio."""

    def __init__(self, connection: BaseConnection, name: str) -> None:
        self._connection = connection
        self.name = name or codec.DEFAULT_STORE

    async def create(self) -> None:
        """Creates the store, unless it exists. The default store is created on first use."""
        request = pb.CreateStoreRequest(store=self.name)
        await self._connection.call_async(
            "Events/CreateStore", request, pb.CreateStoreResponse, idempotent=True
        )

    async def append(
        self,
        events: NewEvent | Iterable[NewEvent],
        *,
        expect: Mapping[str, Expected] | None = None,
        unless: TagCondition | None = None,
    ) -> Appended:
        """Appends events to one or more streams atomically, or raises `AppendConflictError`.

        Retries store no event twice, because they use the same ids.

        Args:
            expect: The required state of each of these streams, which need not be written to.
            unless: Tagged events that must not exist.
        """

        def check(response: pb.AppendBatchResponse) -> None:
            result = response.results[0]
            if not result.HasField("error"):
                return
            error = from_proto(result.error)
            if isinstance(error, AppendConflictError):
                error.conflicts = tuple(map(decode_conflict, result.conflicts))
            raise error

        def decode_conflict(conflict: pb.AppendConflict) -> Conflict:
            if unless is not None and not conflict.HasField("expected"):
                return Conflict(None, unless, conflict.position)
            stream = conflict.expected.stream
            expected = (expect or {}).get(stream, "any")
            return Conflict(stream, expected, codec.decode_stream(conflict.actual))

        # Only a batch reports conflicts as fields.
        append = codec.encode_append(self.name, events, expect, unless)
        response = await self._connection.call_async(
            "Events/AppendBatch",
            pb.AppendBatchRequest(appends=[append]),
            pb.AppendBatchResponse,
            idempotent=True,
            check=check,
        )
        return codec.decode_appended(response.results[0].appended)

    async def read(
        self,
        stream: str | None = None,
        *,
        tags: TagQuery | None = None,
        filter: EventFilter | None = None,
        backward: bool = False,
        start: int | None = None,
        end: int | None = None,
        since: datetime | None = None,
        as_of: datetime | None = None,
        limit: int | None = None,
        convert: Conversion | None = None,
        complete: bool = False,
    ) -> AsyncEventReader:
        """Reads a stream, the events with some tags, or else the whole store.

        The read includes every append that was acknowledged before it.

        Args:
            start: The first cursor to read. Default: the oldest, or with `backward` the newest.
            end: The last cursor to read.
            since: Omit the events appended before this time.
            as_of: Omit the events appended after this time.
            convert: The version or format in which to return the data.
            complete: Also return the deleted, truncated and expired events while they are stored,
                and then placeholders; see `Event.removal`. Not with `backward`, `since` or `as_of`.
        """
        if limit is not None and limit < 1:
            raise InvalidError(f"limit is {limit}, expected 1 or more, or None")
        round_up = timedelta(microseconds=999)
        request = pb.ReadEventsRequest(
            selection=self._selection(stream, tags, filter, complete),
            backward=backward,
            start=start,
            end=end,
            since_ms=None if since is None else codec.to_epoch_ms(since + round_up),
            as_of_ms=None if as_of is None else codec.to_epoch_ms(as_of),
        )
        limit = limit or 2**64
        reader = AsyncEventReader(self._connection, request, limit, convert)
        reader.first = await reader._fetch(None, limit)
        return reader

    def subscribe(
        self,
        stream: str | None = None,
        *,
        tags: TagQuery | None = None,
        filter: EventFilter | None = None,
        start: int | None = 0,
        convert: Conversion | None = None,
        complete: bool = False,
        retry_forever: bool = False,
    ) -> AsyncEventSubscription:
        """Subscribes to the events from the cursor `start` on; with None, only to new ones.

        It gets each new event, even one that is deleted right away. `complete` is as in `read`.
        With `retry_forever`, an open subscription logs an outage of any length and continues.
        """
        selection = self._selection(stream, tags, filter, complete)
        return AsyncEventSubscription(self._connection, selection, start, convert, retry_forever)

    async def head(self) -> int:
        """Returns the position of the last event, or 0."""
        return (
            await self.read(filter=EventFilter(include_system=True), backward=True, limit=1)
        ).head

    async def describe_stream(self, stream: str) -> StreamInfo:
        """Returns the state and limits of a stream, which need not exist."""
        request = pb.DescribeStreamRequest(store=self.name, stream=stream)
        response = await self._connection.call_async(
            "Events/DescribeStream", request, pb.DescribeStreamResponse, idempotent=True
        )
        return codec.decode_stream(response.stream)

    async def alter_stream(
        self,
        stream: str,
        *,
        count_max: int | None = None,
        age_max: float | None = None,
        truncate_before: int | None = None,
    ) -> None:
        """Changes the given limits of a stream; 0 removes one. Events beyond a limit are deleted.

        Args:
            count_max: Number of newest events to keep.
            age_max: Seconds for which events are kept.
            truncate_before: The lowest revision to keep.
        """
        request = pb.AlterStreamRequest(
            store=self.name,
            stream=stream,
            count_max=count_max,
            age_ms_max=None if age_max is None else to_ms(age_max),
            truncate_before=truncate_before,
        )
        await self._connection.call_async(
            "Events/AlterStream", request, pb.AlterStreamResponse, idempotent=True
        )

    async def delete_stream(
        self, stream: str, *, expect: Expected = "any", tombstone: bool = False
    ) -> int:
        """Deletes a stream's events, and returns the position of the event that records it.

        A later append continues the revisions, unless `tombstone` forbids the name permanently.
        An unknown outcome is not retried, because a repeat could delete newer events.
        """
        request = pb.DeleteStreamRequest(
            store=self.name, condition=codec.encode_condition(stream, expect), tombstone=tombstone
        )
        return (
            await self._connection.call_async(
                "Events/DeleteStream", request, pb.DeleteStreamResponse, idempotent=False
            )
        ).position

    def _selection(
        self, stream: str | None, tags: TagQuery | None, filter: EventFilter | None, complete: bool
    ) -> pb.EventSelection:
        selection = pb.EventSelection(
            store=self.name, filter=codec.encode_filter(filter), complete=complete
        )
        if stream is not None and tags is not None:
            raise InvalidError("both a stream and tags are given: select by one of them")
        if stream is not None:
            selection.stream = stream
        if tags is not None:
            selection.tags.SetInParent()
            selection.tags.MergeFrom(codec.encode_query(tags))
        return selection


class EventStore:
    """An event store, from `Client.events`. Thread-safe.

    A cursor is a revision if a `stream` is given, and otherwise a position in the store.
    """

    def __init__(self, connection: BaseConnection, name: str) -> None:
        self._core = AsyncEventStore(connection, name)
        self.name = self._core.name

    create = blocking(AsyncEventStore.create)
    append = blocking(AsyncEventStore.append)
    head = blocking(AsyncEventStore.head)
    describe_stream = blocking(AsyncEventStore.describe_stream)
    alter_stream = blocking(AsyncEventStore.alter_stream)
    delete_stream = blocking(AsyncEventStore.delete_stream)
    read = adapted(AsyncEventStore.read, EventReader)
    subscribe = adapted(AsyncEventStore.subscribe, EventSubscription)
