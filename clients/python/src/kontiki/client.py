"""The entry point of the package."""

import asyncio
import contextlib
import os
import re
import weakref
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Generic, TypeVar

from kontiki._batching import BaseProducer
from kontiki._connection import AsyncConnection, BaseConnection, Connection
from kontiki._dispatch import BaseWorker
from kontiki._polling import BaseConsumer, ConsumerOptions
from kontiki._queues import AsyncQueueCalls, QueueCalls
from kontiki._runtime import close_after
from kontiki.admin import AdminCalls, AsyncAdminCalls
from kontiki.consumer import AsyncConsumer, Consumer, Start
from kontiki.conversion import Conversion
from kontiki.errors import InvalidError
from kontiki.event_store import AsyncEventStore, EventStore
from kontiki.exchanges import AsyncExchangeCalls, ExchangeCalls
from kontiki.feeds import AsyncFeedCalls, FeedCalls
from kontiki.lookups import AsyncLookups, Lookups
from kontiki.messages import Data, Message, Reply
from kontiki.producer import AsyncProducer, Compression, Producer
from kontiki.schemas import AsyncSchemaRegistry, SchemaRegistry
from kontiki.security import Security
from kontiki.topic_subscription import (
    AsyncSubscriptionCalls,
    SubscriptionCalls,
)
from kontiki.tracking import AsyncTrackingCalls, TrackingCalls
from kontiki.transactions import AsyncTransactionCalls, TransactionCalls
from kontiki.worker import AsyncWorker, Worker, shut_down, shut_down_async

N = TypeVar("N", bound=BaseConnection)
P = TypeVar("P", bound=BaseProducer[Any])
C = TypeVar("C", bound=BaseConsumer)
W = TypeVar("W", bound=BaseWorker)
# The result of a handler of requests.
R = TypeVar("R")
T = TypeVar("T")


class _BaseClient(Generic[N, P, C, W, R]):
    """The arguments of both clients, and of the objects that they create."""

    _connection_class: type[N]
    _producer_class: type[P]
    _consumer_class: type[C]
    _worker_class: type[W]

    def __init__(
        self,
        bootstrap: str | Sequence[str] | None = None,
        *,
        security: Security | None = None,
        timeout: float = 60.0,
        attempt_timeout: float = 30.0,
        connect_timeout: float = 3.0,
    ) -> None:
        if not all(0 < t <= 86_400 for t in (timeout, attempt_timeout, connect_timeout)):
            raise InvalidError("timeouts must be above 0 and at most 86,400 seconds")
        self._bootstrap = _addresses(bootstrap)
        self._connection = self._connection_class(
            self._bootstrap,
            security or Security.from_environment(),
            timeout=timeout,
            attempt_timeout=attempt_timeout,
            connect_timeout=connect_timeout,
        )
        self._core = _Calls(self._connection)
        # The thread or task of an open producer keeps it alive.
        self._producers: set[weakref.ref[P]] = set()
        self._workers: set[weakref.ref[W]] = set()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({','.join(self._bootstrap)!r})"

    @property
    def connection(self) -> N:
        """The transport, whose `call` reaches any unary method of `kontiki.v1` with failover."""
        return self._connection

    def producer(
        self,
        *,
        batch_bytes: int = 256 << 10,
        buffer_bytes: int = 32 << 20,
        compression: Compression = "none",
    ) -> P:
        """Returns an idempotent producer.

        Args:
            batch_bytes: Size at which a partition's batch takes no more records.
            buffer_bytes: Size of the unsent records at which `send` blocks.
            compression: Codec with which the node stores the records.
        """
        producer = self._producer_class(self._connection, batch_bytes, buffer_bytes, compression)
        self._producers.add(weakref.ref(producer, self._producers.discard))
        return producer

    def consumer(
        self,
        group: str,
        topics: str | Sequence[str] = (),
        *,
        start: Start = "earliest",
        explicit_commit: bool = False,
        auto_commit: bool = True,
        session_timeout: float = 45.0,
        rebalance_timeout: float = 300.0,
        convert: Conversion | None = None,
        pattern: str = "",
        assign: Iterable[tuple[str, int]] = (),
        on_assign: Callable[[C, list[tuple[str, int]]], object] | None = None,
        on_revoke: Callable[[C, list[tuple[str, int]]], object] | None = None,
        on_lost: Callable[[C, list[tuple[str, int]]], object] | None = None,
        retry_forever: bool = False,
    ) -> C:
        """Joins a consumer group. Pass `explicit_commit=True` or `auto_commit=False`.

        With either, records count as processed only through `commit`.

        Args:
            start: Position of the group's first start, when it has no committed offsets. An added
                partition, or one whose offset is no longer in the log, starts at "earliest".
            explicit_commit: Confirms that the program calls `commit`.
            auto_commit: Store the position of `start="latest"` without a call of `commit`.
            session_timeout: Seconds without contact after which the member loses its partitions.
            rebalance_timeout: Seconds that a rebalance waits for the application to poll again.
            convert: The version or format in which to return the values.
            pattern: Also read the present and future topics that match, such as "orders.*".
            assign: Read exactly these topics and partitions, without joining. The group only
                stores the offsets, and must have no members.
            on_assign: Called within a poll with new partitions, before their first records.
            on_revoke: Called before partitions are given up, also on close. It can still commit.
            on_lost: Called with partitions that others may already own. Default: `on_revoke`.
            retry_forever: Polls log an outage of any length and continue, instead of raising.
        """
        options = ConsumerOptions(
            group=group,
            topics=[topics] if isinstance(topics, str) else list(topics),
            pattern=pattern,
            assign=list(assign),
            start=start,
            explicit_commit=explicit_commit,
            auto_commit=auto_commit,
            session_timeout=session_timeout,
            rebalance_timeout=rebalance_timeout,
            convert=convert,
            on_assign=on_assign,
            on_revoke=on_revoke,
            on_lost=on_lost or on_revoke,
            retry_forever=retry_forever,
        )
        return self._consumer_class(self._connection, options)

    def worker(
        self,
        queue: str,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        lease: float = 0,
        convert: Conversion | None = None,
        name: str = "python",
    ) -> W:
        """Returns a worker that calls `handler` for each message. Call `run`, or use `with`.

        Args:
            concurrency: Number of messages that are processed at once, each in a thread or task.
            lease: Seconds until the messages of a crashed worker are redelivered; 0 means the
                queue's setting.
            convert: The version or format of the bodies. A message that cannot be converted fails
                with the error class `conversion`, without a call of the handler.
            name: Identifies the worker to operators, in at most 64 bytes. Its consumer id is this
                name with a random suffix.
        """
        arguments = self._connection, queue, handler, concurrency, lease, convert
        return self._track(self._worker_class(*arguments, name=name))

    def serve(
        self,
        queue: str,
        handler: Callable[[Message], R],
        *,
        concurrency: int = 1,
        lease: float = 0,
        convert: Conversion | None = None,
        name: str = "python",
    ) -> W:
        """Returns a worker that replies to each request with the result of `handler`.

        The text of an exception is sent to the caller as an error reply, except for `Retry`.
        """
        arguments = self._connection, queue, handler, concurrency, lease, convert
        return self._track(self._worker_class(*arguments, replies=True, name=name))

    def _track(self, worker: W) -> W:
        self._workers.add(weakref.ref(worker, self._workers.discard))
        return worker


class _Calls(
    AsyncAdminCalls,
    AsyncExchangeCalls,
    AsyncFeedCalls,
    AsyncQueueCalls,
    AsyncSubscriptionCalls,
    AsyncTrackingCalls,
    AsyncTransactionCalls,
):
    """The calls that `AsyncClient` inherits, and that `Client` runs to completion."""


class Client(
    _BaseClient[Connection, Producer, Consumer, Worker, Data | Reply],
    AdminCalls,
    ExchangeCalls,
    FeedCalls,
    QueueCalls,
    SubscriptionCalls,
    TrackingCalls,
    TransactionCalls,
):
    """A connection to a cluster. Thread-safe; create one for each process, after any `fork`.

    Args:
        bootstrap: Addresses of nodes, as "host:port", in a list or separated by commas. The other
            nodes are discovered. Default: `KONTIKI_BOOTSTRAP`, or else 127.0.0.1:9640.
        security: TLS settings and credentials. Default: `Security.from_environment()`.
        timeout: Seconds for which a call is retried, across all nodes.
        attempt_timeout: Seconds after which one attempt of a call is abandoned.
        connect_timeout: Seconds within which a node must respond to a new connection or a ping.
    """

    _connection: Connection
    _connection_class = Connection
    _producer_class = Producer
    _consumer_class = Consumer
    _worker_class = Worker

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def events(self, store: str = "") -> EventStore:
        """Returns the event store with this name; by default `_events`."""
        return EventStore(self._connection, store)

    def lookups(self, topic: str, *, convert: Conversion | None = None) -> Lookups:
        """Returns a reader of the keys of a compacted topic that has the setting `lookups=true`."""
        return Lookups(self._connection, topic, convert)

    def schemas(self) -> SchemaRegistry:
        """Returns the schema registry."""
        return SchemaRegistry(self._connection)

    def close(self) -> None:
        """Stops workers, flushes and closes open producers, and then cancels all open calls.

        Raises the error of a buffered record that is not stored within the client's timeout, or
        an earlier failure that the application has not seen. Close consumers first.
        """
        with contextlib.ExitStack() as closing:
            closing.callback(self._connection.close)
            try:
                shut_down(_alive(self._workers))
            finally:
                for producer in _take(self._producers):
                    closing.callback(producer._close_with_client)


class AsyncClient(
    _BaseClient[
        AsyncConnection,
        AsyncProducer,
        AsyncConsumer,
        AsyncWorker,
        Awaitable[Data | Reply] | Data | Reply,
    ],
    _Calls,
):
    """`Client` for asyncio, with the same arguments. It belongs to the loop of its first call.

    A cancelled call may or may not have taken effect.
    """

    _connection: AsyncConnection
    _connection_class = AsyncConnection
    _producer_class = AsyncProducer
    _consumer_class = AsyncConsumer
    _worker_class = AsyncWorker

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, _: object, error: object, __: object) -> None:
        await close_after(error, self.close(), "client")

    def events(self, store: str = "") -> AsyncEventStore:
        """Returns the event store with this name; by default `_events`."""
        return AsyncEventStore(self._connection, store)

    def lookups(self, topic: str, *, convert: Conversion | None = None) -> AsyncLookups:
        """Returns a reader of the keys of a compacted topic that has the setting `lookups=true`."""
        return AsyncLookups(self._connection, topic, convert)

    def schemas(self) -> AsyncSchemaRegistry:
        """Returns the schema registry."""
        return AsyncSchemaRegistry(self._connection)

    async def close(self) -> None:
        """Cancels workers and closes producers, which may raise. Close consumers first.

        All other open calls end with `ClosedError`.
        """
        try:
            await shut_down_async(_alive(self._workers))
            closing = [producer.close() for producer in _take(self._producers)]
            for error in await asyncio.gather(*closing, return_exceptions=True):
                if error is not None:
                    raise error
        finally:
            await self._connection.close_async()


def _alive(references: set[weakref.ref[T]]) -> list[T]:
    return [value for it in references.copy() if (value := it()) is not None]


def _take(references: set[weakref.ref[T]]) -> list[T]:
    taken = references.copy()
    references -= taken
    return _alive(taken)


def _addresses(bootstrap: str | Sequence[str] | None) -> list[str]:
    if bootstrap is None:
        bootstrap = os.environ.get("KONTIKI_BOOTSTRAP") or "127.0.0.1:9640"
    parts = bootstrap.split(",") if isinstance(bootstrap, str) else bootstrap
    addresses = [part.strip() for part in parts]
    if not addresses:
        raise InvalidError("bootstrap is empty: give the address of at least one node")
    for address in addresses:
        match = re.fullmatch(r"(?:[\w.-]+|\[[\w:.%]+\]):([0-9]{1,5})", address)
        if match is None or not 0 < int(match[1]) < 65536:
            # A URL may contain a password.
            shown = address.rpartition("@")[2]
            raise InvalidError(f"bootstrap address {shown!r} is not of the form host:port")
    return addresses
