"""An idempotent producer that batches records.

One thread sends the oldest batch of each partition in one request. Records that arrive meanwhile
form the next batches. A partition never has two batches in flight, so a retry cannot reorder them.
"""

import copy
import random
import threading
import time
from collections import deque
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from typing import Literal

from kontiki import _codes, _process
from kontiki._connection import Connection, after_unknown, backoff, logger
from kontiki._partitioner import partition_for_key
from kontiki.errors import (
    ClosedError,
    InternalError,
    InvalidError,
    KontikiError,
    NotFoundError,
    ThrottledError,
    UnavailableError,
    UnknownOutcomeError,
    from_proto,
)
from kontiki.messages import Data, Headers, RecordPosition, encode_record
from kontiki.v1 import log_pb2 as pb

Compression = Literal["none", "gzip", "snappy", "lz4", "zstd"]

_PARTITIONS_PER_REQUEST = 1024
_REQUEST_BYTES = 4 << 20
# Counted for each record in addition to its size, so that empty records fill the buffer too.
_RECORD_OVERHEAD = 128
_SEQUENCE_GAP_CODES = (_codes.STATE_OUT_OF_ORDER_SEQUENCE, _codes.STATE_UNKNOWN_PRODUCER_ID)
_NODE_FAULT_CODES = range(_codes.SHARD_FAILED, _codes.NOT_AUTHENTICATED)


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


@dataclass
class _Batch:
    deadline: float
    entries: list[tuple[pb.Record, _RecordFuture, int]] = field(default_factory=list)
    size: int = 0
    is_sealed: bool = False
    may_be_stored: bool = False
    is_alone: bool = False


@dataclass(eq=False)
class _Partition:
    topic: str
    number: int
    batches: deque[_Batch] = field(default_factory=deque)
    identity: pb.InitProducerResponse | None = None
    sequence: int = 0
    failures: int = 0
    retry_at: float = 0.0


class Producer:
    """Stores each record once and in order, also across node failures. Thread-safe.

    Create it with `Client.producer`, after any `fork`. If it is still open when its client closes
    or the program exits, its records are flushed then.
    """

    def __init__(
        self, connection: Connection, batch_bytes: int, buffer_bytes: int, compression: Compression
    ) -> None:
        if batch_bytes < 1 or buffer_bytes < 1:
            raise InvalidError("batch_bytes and buffer_bytes must be at least 1")
        if f"COMPRESSION_{compression.upper()}" not in pb.Compression.keys():
            raise InvalidError(
                f"compression {compression!r} is not none, gzip, snappy, lz4 or zstd"
            )
        self._connection = connection
        self._batch_bytes = batch_bytes
        self._buffer_bytes = buffer_bytes
        self._compression = pb.Compression.Value(f"COMPRESSION_{compression.upper()}")
        self._changed = threading.Condition()
        self._partitions: dict[tuple[str, int], _Partition] = {}
        # The partitions that have batches, least recently served first.
        self._waiting: dict[_Partition, None] = {}
        self._buffered = 0
        self._keyless = random.getrandbits(31)
        self._identity: pb.InitProducerResponse | None = None
        self._error: KontikiError | None = None
        # A record that failed since the last flush; if possible, one that is not observed.
        self._failed: _RecordFuture | None = None
        self._is_closed = False
        self._thread = threading.Thread(target=self._run, name="kontiki-producer", daemon=True)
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
        count = self._connection.partition_count(topic)
        if partition is None:
            partition = (
                self._keyless % count if key is None else partition_for_key(record.key, count)
            )
        elif not 0 <= partition < 2**31:
            raise InvalidError(f"partition is {partition}, expected 0 to {count - 1}")
        size = record.ByteSize() + _RECORD_OVERHEAD
        future = _RecordFuture()
        future.set_running_or_notify_cancel()
        with self._changed:
            if not self._changed.wait_for(lambda: self._has_room(size), self._connection.timeout):
                raise ThrottledError(f"the producer's buffer of {self._buffer_bytes} bytes is full")
            if self._is_closed:
                raise ClosedError("the producer is closed")
            batch = self._open_batch(topic, partition, size)
            batch.entries.append((record, future, size))
            batch.size += size
            self._buffered += size
        if _process.exiting.is_set():
            self._drain()
        return future

    def flush(self) -> None:
        """Waits for the records sent so far. Raises the first failure since the last flush."""
        self._owner.check()
        with self._changed:
            last = [p.batches[-1].entries[-1][1] for p in self._waiting]
        for future in last:
            future.exception()
        with self._changed:
            error, self._error = self._error, None
            self._failed = None
        if error is not None:
            raise error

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

    def _stop(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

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

    def _has_room(self, size: int) -> bool:
        return self._is_closed or not self._buffered or self._buffered + size <= self._buffer_bytes

    def _open_batch(self, topic: str, number: int, size: int) -> _Batch:
        partition = self._partitions.get((topic, number))
        if partition is None:
            partition = self._partitions[topic, number] = _Partition(topic, number)
        batches = partition.batches
        if not batches or batches[-1].is_sealed or batches[-1].size + size > self._batch_bytes:
            batches.append(_Batch(time.monotonic() + self._connection.timeout))
            self._waiting[partition] = None
            self._changed.notify_all()
        return batches[-1]

    def _run(self) -> None:
        while ready := self._take():
            results: list[pb.ProduceResult | KontikiError]
            try:
                results = self._produce(ready)
            except Exception as cause:  # Any failure must reach the futures.
                error = (
                    cause if isinstance(cause, KontikiError) else UnknownOutcomeError(repr(cause))
                )
                if len(ready) > 1 and not error.is_retryable:
                    # One batch may be the cause, and must not fail the others.
                    for partition in ready:
                        partition.batches[0].is_alone = True
                        partition.batches[0].may_be_stored |= error.outcome_unknown
                    continue
                results = [copy.copy(error) for _ in ready]
            for partition, result in zip(ready, results, strict=True):
                if isinstance(result, KontikiError):
                    self._handle_failure(partition, result)
                else:
                    self._finish(partition, result.base_offset)

    def _take(self) -> list[_Partition]:
        """Waits for partitions whose oldest batch is due. Returns none once all work is done."""
        with self._changed:
            while True:
                now = time.monotonic()
                if due := [p for p in self._waiting if p.retry_at <= now]:
                    break
                if self._is_closed and not self._waiting:
                    return []
                self._changed.wait(min((p.retry_at - now for p in self._waiting), default=None))
            ready: list[_Partition] = []
            size = 0
            for partition in due[:_PARTITIONS_PER_REQUEST]:
                batch = partition.batches[0]
                size += batch.size
                if ready and (batch.is_alone or size > _REQUEST_BYTES):
                    break
                batch.is_sealed = True
                ready.append(partition)
                self._waiting[partition] = self._waiting.pop(partition)
                if batch.is_alone:
                    break
            self._keyless = random.getrandbits(31)
            return ready

    def _produce(self, ready: list[_Partition]) -> list[pb.ProduceResult | KontikiError]:
        request = pb.ProduceRequest()
        for partition in ready:
            identity = partition.identity = partition.identity or self._current_identity()
            records = request.partitions.add(
                topic=partition.topic, partition=partition.number
            ).records
            records.records.extend(record for record, _, _ in partition.batches[0].entries)
            records.compression = self._compression
            records.producer.producer_id = identity.producer_id
            records.producer.producer_epoch = identity.producer_epoch
            records.producer.base_sequence = partition.sequence
        timeout = min(self._connection.attempt_timeout, self._connection.timeout)
        response = self._connection.attempt("Log/Produce", request, pb.ProduceResponse, timeout)
        results = [from_proto(r.error) if r.HasField("error") else r for r in response.results]
        for result in results:
            if isinstance(result, KontikiError) and result.is_retryable:
                self._connection.failed_in_response(result)
                break
        return results

    def _current_identity(self) -> pb.InitProducerResponse:
        if self._identity is None:
            try:
                self._identity = self._connection.call(
                    "Log/InitProducer",
                    pb.InitProducerRequest(),
                    pb.InitProducerResponse,
                    idempotent=True,
                )
            except UnknownOutcomeError as error:  # No record was sent.
                raise UnavailableError(str(error), error.code) from None
        return self._identity

    def _handle_failure(self, partition: _Partition, error: KontikiError) -> None:
        batch = partition.batches[0]
        is_node_fault = isinstance(error, InternalError) and error.code in _NODE_FAULT_CODES
        batch.may_be_stored |= error.outcome_unknown or is_node_fault
        # The partition has forgotten this producer. Starting again is safe only for a new batch.
        is_forgotten = error.code in _SEQUENCE_GAP_CODES and not batch.may_be_stored
        if is_forgotten:
            self._drop_identity(partition)
        now = time.monotonic()
        if (error.is_retryable or is_node_fault or is_forgotten) and now < batch.deadline:
            partition.retry_at = now + backoff(partition.failures, error)
            partition.failures += 1
        elif batch.may_be_stored:
            # The batch may still arrive, so the next one cannot know its sequence number.
            self._drop_identity(partition)
            self._finish(partition, after_unknown(error))
        elif isinstance(error, InvalidError) and len(batch.entries) > 1:
            self._split(partition)
        else:
            if isinstance(error, NotFoundError):
                self._connection.forget_topic(partition.topic)
            self._finish(partition, error)

    def _drop_identity(self, partition: _Partition) -> None:
        if partition.identity is self._identity:
            self._identity = None
        partition.identity, partition.sequence = None, 0

    def _split(self, partition: _Partition) -> None:
        """Halves a refused batch, so that only the records that cause the refusal fail."""
        with self._changed:
            batch = partition.batches.popleft()
            middle = len(batch.entries) // 2
            for entries in (batch.entries[middle:], batch.entries[:middle]):
                size = sum(size for _, _, size in entries)
                partition.batches.appendleft(_Batch(batch.deadline, entries, size, is_sealed=True))

    def _finish(self, partition: _Partition, outcome: int | KontikiError) -> None:
        batch = partition.batches[0]
        partition.failures = 0
        if isinstance(outcome, KontikiError):
            with self._changed:
                self._error = self._error or outcome
                for _, future, _ in batch.entries:
                    if self._failed is None or self._failed.is_observed:
                        self._failed = future
            for _, future, _ in batch.entries:
                future.set_exception(outcome)
        else:
            partition.sequence = (partition.sequence + len(batch.entries)) % 2**31
            for offset, (_, future, _) in enumerate(batch.entries, outcome):
                future.set_result(RecordPosition(partition.topic, partition.number, offset))
        # Removed last, so that `flush` finds the batch until its futures are resolved.
        with self._changed:
            partition.batches.popleft()
            if not partition.batches:
                del self._waiting[partition]
            self._buffered -= batch.size
            self._changed.notify_all()
