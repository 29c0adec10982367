"""The entry point of the package."""

import contextlib
import os
import re
import weakref
from collections.abc import Callable, Sequence

from kontiki._connection import Connection
from kontiki._queues import QueueCalls
from kontiki.admin import AdminCalls
from kontiki.consumer import Consumer, Start
from kontiki.conversion import Conversion
from kontiki.errors import InvalidError
from kontiki.event_store import EventStore
from kontiki.feeds import FeedCalls
from kontiki.lookups import Lookups
from kontiki.messages import Data, Message, Reply
from kontiki.producer import Compression, Producer
from kontiki.schemas import SchemaRegistry
from kontiki.security import Security
from kontiki.tracking import TrackingCalls
from kontiki.transactions import TransactionCalls
from kontiki.worker import Worker, responder


class Client(AdminCalls, FeedCalls, QueueCalls, TrackingCalls, TransactionCalls):
    """A connection to a cluster. Thread-safe; create one for each process, after any `fork`.

    Args:
        bootstrap: Addresses of nodes, as "host:port", in a list or separated by commas. The other
            nodes are discovered. Default: `KONTIKI_BOOTSTRAP`, or else 127.0.0.1:9640.
        security: TLS settings and credentials. Default: `Security.from_environment()`.
        timeout: Seconds for which a call is retried, across all nodes.
        attempt_timeout: Seconds after which one attempt of a call is abandoned.
        connect_timeout: Seconds within which a node must respond to a new connection or a ping.
    """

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
        self._connection = Connection(
            self._bootstrap,
            security or Security.from_environment(),
            timeout=timeout,
            attempt_timeout=attempt_timeout,
            connect_timeout=connect_timeout,
        )
        # The thread of an open producer keeps it alive.
        self._producers: set[weakref.ref[Producer]] = set()

    def __repr__(self) -> str:
        return f"Client({','.join(self._bootstrap)!r})"

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def connection(self) -> Connection:
        """The transport, whose `call` reaches any unary method of `kontiki.v1` with failover."""
        return self._connection

    def producer(
        self,
        *,
        batch_bytes: int = 256 << 10,
        buffer_bytes: int = 32 << 20,
        compression: Compression = "none",
    ) -> Producer:
        """Returns an idempotent producer.

        Args:
            batch_bytes: Size at which a partition's batch takes no more records.
            buffer_bytes: Size of the unsent records at which `send` blocks.
            compression: Codec with which the node stores the records.
        """
        producer = Producer(self._connection, batch_bytes, buffer_bytes, compression)
        self._producers.add(weakref.ref(producer, self._producers.discard))
        return producer

    def consumer(
        self,
        group: str,
        topics: str | Sequence[str],
        *,
        start: Start = "earliest",
        auto_commit: bool = True,
        session_timeout: float = 45.0,
        rebalance_timeout: float = 300.0,
        convert: Conversion | None = None,
    ) -> Consumer:
        """Joins a consumer group.

        Args:
            start: Position in a partition without a committed offset, or whose offset is no
                longer in the log.
            auto_commit: Commit processed records every second, before a rebalance and on close.
            session_timeout: Seconds without contact after which the member loses its partitions.
            rebalance_timeout: Seconds that a rebalance waits for the application to poll again.
            convert: The version or format in which to return the values.
        """
        names = [topics] if isinstance(topics, str) else list(topics)
        return Consumer(
            self._connection,
            group,
            names,
            start,
            auto_commit,
            session_timeout,
            rebalance_timeout,
            convert,
        )

    def worker(
        self,
        queue: str,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        lease: float = 0,
        convert: Conversion | None = None,
    ) -> Worker:
        """Returns a worker that calls `handler` for each message. Call `run`, or use `with`.

        Args:
            concurrency: Number of messages that are processed at once, each in its own thread.
            lease: Seconds until the messages of a crashed worker are redelivered; 0 means the
                queue's setting.
            convert: The version or format of the bodies. The handler also gets the messages that
                have a `convert_error`.
        """
        return Worker(self._connection, queue, handler, concurrency, lease, convert)

    def serve(
        self,
        queue: str,
        handler: Callable[[Message], Data | Reply],
        *,
        concurrency: int = 1,
        lease: float = 0,
        convert: Conversion | None = None,
    ) -> Worker:
        """Returns a worker that replies to each request with the result of `handler`.

        The text of an exception is sent to the caller as an error reply, except for `Retry`.
        """
        respond = responder(self, handler)
        return self.worker(queue, respond, concurrency=concurrency, lease=lease, convert=convert)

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
        """Flushes and closes open producers, and then cancels all open calls.

        Raises the error of a buffered record that is not stored within the client's timeout, or
        an earlier failure that the application has not seen. Close consumers and workers first.
        """
        with contextlib.ExitStack() as closing:
            closing.callback(self._connection.close)
            for reference in self._producers.copy():
                self._producers.discard(reference)
                if (producer := reference()) is not None:
                    closing.callback(producer._close_with_client)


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
