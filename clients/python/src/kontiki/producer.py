"""Idempotent producers that batch records, on a thread and on asyncio."""

import asyncio
import threading
import time
from concurrent.futures import Future, wait

from kontiki import _process
from kontiki._batching import BaseProducer
from kontiki._batching import Compression as Compression
from kontiki._blocking import run
from kontiki._connection import AsyncConnection, BaseConnection, logger
from kontiki._runtime import close_after
from kontiki.errors import KontikiError, ThrottledError, UnknownOutcomeError
from kontiki.messages import Data, Headers, RecordPosition, encode_record

_SENDS_PER_YIELD = 256


class _RecordFuture(Future[RecordPosition]):
    """Notes whether the application has obtained the outcome."""

    is_observed = False

    def result(self, timeout: float | None = None) -> RecordPosition:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        error = super().exception(timeout)
        self.is_observed = True
        return error


class Producer(BaseProducer[_RecordFuture]):
    """Stores each record once and in order, also across node failures. Thread-safe.

    Create it with `Client.producer`, after any `fork`. If it is still open when its client closes
    or the program exits, its records are flushed then.
    """

    def __init__(
        self,
        connection: BaseConnection,
        batch_bytes: int,
        buffer_bytes: int,
        compression: Compression,
    ) -> None:
        super().__init__(connection, batch_bytes, buffer_bytes, compression)
        self._thread = threading.Thread(
            target=run, args=[self._run()], name="kontiki-producer", daemon=True
        )
        self._thread.start()
        self._owner = _process.Owner("producer")
        _process.flush_at_exit(self._drain)

    def __enter__(self) -> "Producer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def send(
        self,
        topic: str,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int = 0,
    ) -> Future[RecordPosition]:
        """Buffers a record, and returns a future that resolves once a quorum has stored it.

        Blocks while the buffer is full. The future's callbacks run in the producer's thread, so
        they must not wait for the producer.
        """
        self._owner.check()
        record = encode_record(value, key, headers, timestamp_ms)
        future = _RecordFuture()
        future.set_running_or_notify_cancel()
        # A coroutine for each record would be a large part of its cost.
        count = self._connection.cached_partition_count(topic)
        if not (count and self._try_buffer(topic, count, partition, record, future)):
            run(self._buffer(topic, partition, record, future))
        if _process.exiting.is_set():
            self._drain()
        return future

    def flush(self, timeout: float | None = None) -> None:
        """Waits for the records sent so far. Raises the first failure since the last flush.

        After `timeout` seconds it raises `FlushTimeoutError`, and the producer keeps sending.
        """
        self._owner.check()
        run(self._flush(timeout))

    def close(self) -> None:
        """Flushes the producer and stops its thread. In a forked child, it does nothing."""
        if self._owner.is_current:
            self._stop()
            self._thread.join()
            _process.cancel_flush(self._drain)
            self.flush()

    def _close_with_client(self) -> None:
        if self._owner.is_current:
            self._stop()
            _process.cancel_flush(self._drain)
            self._drain()

    def _drain(self) -> None:
        """Flushes on the application's behalf, for at most the client's timeout."""
        if threading.current_thread() is self._thread:
            return  # A future's callback would wait for itself.
        with self._changed:
            futures = [f for p in self._waiting for b in p.batches for _, f, _ in b.entries]
            pending = [future for future in futures if not future.done()]
            earlier, failed = self._error, self._failed
        if earlier is not None:
            logger.warning("a producer that was not closed failed to store records: %s", earlier)
        if unconfirmed := wait(pending, self._connection.timeout).not_done:
            raise UnknownOutcomeError(
                f"{len(unconfirmed)} records of an open producer were not confirmed within "
                f"{self._connection.timeout} s: check the cluster, and send them again"
            )
        # The application may have handled an earlier failure through the record's future.
        if failed is not None and not failed.is_observed:
            failed.result(self._connection.timeout)
        for future in pending:
            future.result()

    def _fail(self, futures: list[_RecordFuture], error: KontikiError) -> None:
        with self._changed:
            if self._failed is None or self._failed.is_observed:
                self._failed = futures[0]
        for future in futures:
            future.set_exception(error)


class AsyncProducer(BaseProducer[asyncio.Future[RecordPosition]]):
    """`Producer` for asyncio. Close it or its client before the event loop ends."""

    _connection: AsyncConnection

    def __init__(
        self,
        connection: BaseConnection,
        batch_bytes: int,
        buffer_bytes: int,
        compression: Compression,
    ) -> None:
        super().__init__(connection, batch_bytes, buffer_bytes, compression)
        self._sender: asyncio.Task[None] | None = None
        self._sends = 0
        # Keeps concurrent sends in order while one waits for metadata or room.
        self._turn = asyncio.Lock()

    async def __aenter__(self) -> "AsyncProducer":
        return self

    async def __aexit__(self, _: object, error: object, __: object) -> None:
        await close_after(error, self.close(), "producer")

    async def send(
        self,
        topic: str,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers = (),
        partition: int | None = None,
        timestamp_ms: int = 0,
    ) -> asyncio.Future[RecordPosition]:
        """Buffers a record, and returns a future that resolves once a quorum has stored it.

        Waits while the buffer is full. A cancelled call has buffered nothing, but cancelling the
        future does not withdraw the record. Records are in the order in which the calls start.
        """
        self._connection.check_loop()
        record = encode_record(value, key, headers, timestamp_ms)
        if self._sender is None:
            self._sender = self._connection.runtime.start(self._run(), "kontiki-producer")
            self._sender.add_done_callback(self._abandon)
        future: asyncio.Future[RecordPosition] = asyncio.Future()
        timeout, started = self._connection.timeout, time.monotonic()
        async with self._turn:
            if time.monotonic() - started > timeout:
                raise ThrottledError(f"the record has waited {timeout} s behind earlier sends")
            self._sends += 1
            if self._sends % _SENDS_PER_YIELD == 0:
                await asyncio.sleep(0)  # A loop of sends would otherwise hold up all other tasks.
            await self._buffer(topic, partition, record, future)
        return future

    async def flush(self, timeout: float | None = None) -> None:
        """See `Producer.flush`. If it is cancelled, the producer keeps sending."""
        self._connection.check_loop()
        await self._flush(timeout)

    async def close(self) -> None:
        """Flushes the producer and ends its task."""
        self._stop()
        await self.flush()

    def _fail(self, futures: list[asyncio.Future[RecordPosition]], error: KontikiError) -> None:
        logger.warning("failed to store %d records: %s", len(futures), error)
        for future in futures:
            if not future.done():
                future.set_exception(error)
                future.exception()  # asyncio would log each record again.

    def _abandon(self, _: object) -> None:
        """Fails the records that remain if the sender is cancelled, as at the end of the loop."""
        self._stop()
        error = UnknownOutcomeError("the producer was cancelled: close it before its loop ends")
        while self._waiting:
            self._finish(next(iter(self._waiting)), error)
