"""Subscriptions to an event store."""

from collections import deque
from collections.abc import AsyncIterator, Iterator

from kontiki._blocking import blocking, run
from kontiki._connection import BaseConnection, logger
from kontiki._process import Owner
from kontiki._stream import Stream
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import InvalidError, KontikiError, UnavailableError
from kontiki.events import Event, decode_event
from kontiki.v1 import events_pb2 as pb

_RESUME_SECONDS = 0.5


class AsyncEventSubscription:
    """`EventSubscription` for asyncio. It starts with `async with`, or else with the first poll.

    One task reads it. A cancelled poll loses no event.
    """

    def __init__(
        self,
        connection: BaseConnection,
        selection: pb.EventSelection,
        start: int | None,
        convert: Conversion | None,
        retry_forever: bool,
    ) -> None:
        self._connection = connection
        self._retry_forever = retry_forever
        self._owner = Owner("subscription")
        self._by_revision = selection.HasField("stream")
        request = self._request = pb.SubscribeEventsRequest(selection=selection, start=start)
        self._stream = Stream(
            connection,
            "Events/Subscribe",
            lambda: request,
            pb.SubscribeEventsResponse,
            metadata=metadata_of(convert),
        )
        self._received: deque[Event] = deque()
        self._is_closed = self._is_reading = False
        self.missed = False
        self.next = start or 0

    async def __aenter__(self) -> "AsyncEventSubscription":
        try:
            # Without a `start`, the first response determines which events are new.
            await self._receive()
        except BaseException:
            await self.close()
            raise
        self.next = self._cursor()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> AsyncIterator[Event]:
        return self

    async def __anext__(self) -> Event:
        while not self._is_closed:
            for event in await self.poll(1):
                return event
        raise StopAsyncIteration

    @property
    def stopped(self) -> bool:
        """Whether `stop` or `close` was called, which a loop of polls must check."""
        return self._is_closed

    async def poll(self, max_events: int = 1000) -> list[Event]:
        """Waits for events. Returns none if only `next` advances, and after 10 s or `close`."""
        self._owner.check()
        try:
            if not self._received:
                await self._receive()
        except KontikiError as error:
            if not (self._retry_forever and error.is_retryable):
                raise
            logger.warning(
                "retrying a subscription to %r: %s", self._request.selection.store, error
            )
            await self._connection.runtime.sleep(_RESUME_SECONDS)
        if self._is_closed:
            await self._connection.runtime.sleep(0)  # A loop of polls must stay cancellable.
            return []
        events = [self._received.popleft() for _ in range(min(max_events, len(self._received)))]
        self.next = self._cursor()
        return events

    def stop(self) -> None:
        """Ends the subscription, its iteration and a waiting poll. Safe in any thread."""
        self._is_closed = True
        if self._owner.is_current:
            self._connection.call_soon(self._stream.close)

    async def close(self) -> None:
        """Ends the subscription."""
        self._is_closed = True
        if self._owner.is_current:
            self._stream.close()

    async def _receive(self) -> None:
        if self._is_reading:
            raise InvalidError("the subscription is already being read: use one for each reader")
        try:
            self._is_reading = True
            if (response := await self._stream.read()) is not None:
                self._accept(response)
            elif not self._is_closed:
                raise UnavailableError("the node has ended the subscription")
        except KeyboardInterrupt:
            self._stream.reopen()  # It may have come between a response and `_accept`.
            raise
        finally:
            self._is_reading = False

    def _accept(self, response: pb.SubscribeEventsResponse) -> None:
        self._received.extend([decode_event(event) for event in response.events])
        self._request.start = response.next
        if response.HasField("live_from"):
            self._request.live_from = response.live_from
        if response.missed:
            self.missed = True
            store = self._request.selection.store
            logger.warning("a subscription to %r has missed events that were deleted", store)

    def _cursor(self) -> int:
        if not self._received:
            return self._request.start
        return self._received[0].revision if self._by_revision else self._received[0].position


class EventSubscription:
    """Yields each event once and in order, also across node failures, until `close`.

    Create it with `EventStore.subscribe`. One thread reads it; any thread may close it. Without
    `retry_forever`, an outage that outlasts the client's timeout raises an error, after which
    reading may continue.
    """

    def __init__(self, core: AsyncEventSubscription) -> None:
        self._core = run(core.__aenter__())

    def __enter__(self) -> "EventSubscription":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Event]:
        while not self.stopped:
            yield from self.poll(1)

    @property
    def stopped(self) -> bool:
        """Whether `stop` or `close` was called, which a loop of polls must check."""
        return self._core.stopped

    @property
    def next(self) -> int:
        """The `start` for a later subscription: earlier events were returned or did not match."""
        return self._core.next

    @property
    def missed(self) -> bool:
        """Whether new events were deleted and removed before it reached them. That is logged."""
        return self._core.missed

    @missed.setter
    def missed(self, value: bool) -> None:
        self._core.missed = value

    poll = blocking(AsyncEventSubscription.poll)
    close = blocking(AsyncEventSubscription.close)

    def stop(self) -> None:
        """The same as `close`, for `stop_on_signal`."""
        self._core.stop()
