"""The batching, sequence numbers and retries of both producers.

One sender puts the oldest batches of each partition in one request. Records that arrive meanwhile
form the next batches. The sequence numbers make a partition refuse the batches after a failed one,
and those are then repeated one at a time.
"""

import asyncio
import copy
import random
import threading
import time
from abc import ABC, abstractmethod
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import Generic, Literal, Protocol, TypeVar

from kontiki import _codes
from kontiki._connection import BaseConnection, after_unknown, backoff
from kontiki._partitioner import partition_for_key
from kontiki.errors import (
    ClosedError,
    FlushTimeoutError,
    InternalError,
    InvalidError,
    KontikiError,
    NotFoundError,
    ThrottledError,
    UnavailableError,
    UnknownOutcomeError,
    from_proto,
)
from kontiki.messages import RecordPosition
from kontiki.v1 import log_pb2 as pb

Compression = Literal["none", "gzip", "snappy", "lz4", "zstd"]

_BATCHES_PER_REQUEST = 1024
# A partition detects duplicates among this many of a producer's batches.
_BATCHES_PER_PARTITION = 5
_REQUEST_BYTES = 4 << 20
# Counted for each record in addition to its size, so that empty records fill the buffer too.
_RECORD_OVERHEAD = 128
_SEQUENCE_GAP_CODES = (_codes.STATE_OUT_OF_ORDER_SEQUENCE, _codes.STATE_UNKNOWN_PRODUCER_ID)
_NODE_FAULT_CODES = range(_codes.SHARD_FAILED, _codes.NOT_AUTHENTICATED)


class _Future(Protocol):
    def set_result(self, result: RecordPosition, /) -> None: ...


F = TypeVar("F", bound=_Future)


@dataclass
class _Batch(Generic[F]):
    deadline: float
    entries: list[tuple[pb.Record, F, int]] = field(default_factory=list)
    size: int = 0
    is_sealed: bool = False
    may_be_stored: bool = False
    is_alone: bool = False
    # Whether a later batch of the partition was sent in the same request.
    has_successor: bool = False


@dataclass(eq=False)
class _Partition(Generic[F]):
    topic: str
    number: int
    batches: deque[_Batch[F]] = field(default_factory=deque)
    identity: pb.InitProducerResponse | None = None
    sequence: int = 0
    # The number of records that are stored or have failed.
    finished: int = 0
    failures: int = 0
    retry_at: float = 0.0


# The batches of one request.
_Ready = dict[_Partition[F], list[_Batch[F]]]


def _is_node_fault(error: KontikiError) -> bool:
    return isinstance(error, InternalError) and error.code in _NODE_FAULT_CODES


def _may_be_stored(result: pb.ProduceResult | KontikiError) -> bool:
    return not isinstance(result, KontikiError) or result.outcome_unknown or _is_node_fault(result)


class BaseProducer(ABC, Generic[F]):
    """Buffers records, each with a future of the type `F`. A subclass runs `_run`."""

    def __init__(
        self,
        connection: BaseConnection,
        batch_bytes: int,
        buffer_bytes: int,
        compression: Compression,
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
        self._changed = connection.runtime.condition()
        self._partitions: dict[tuple[str, int], _Partition[F]] = {}
        # The partitions that have batches, least recently served first.
        self._waiting: dict[_Partition[F], None] = {}
        self._buffered = 0
        self._keyless = random.getrandbits(31)
        self._identity: pb.InitProducerResponse | None = None
        self._error: KontikiError | None = None
        # The first failure for each waiting flush, so that one cannot hide it from another.
        self._flushes: dict[object, KontikiError | None] = {}
        # A record that failed since the last flush; if possible, one that is not observed.
        self._failed: F | None = None
        self._is_closed = False

    @abstractmethod
    def _fail(self, futures: list[F], error: KontikiError) -> None:
        """Resolves the futures of a failed batch."""

    async def _buffer(
        self, topic: str, partition: int | None, record: pb.Record, future: F
    ) -> None:
        count = await self._connection.partition_count_async(topic)
        with self._changed:
            if not await self._changed.until(
                lambda: self._try_buffer(topic, count, partition, record, future),
                self._connection.timeout,
            ):
                raise ThrottledError(f"the producer's buffer of {self._buffer_bytes} bytes is full")

    def _try_buffer(
        self, topic: str, count: int, partition: int | None, record: pb.Record, future: F
    ) -> bool:
        """Buffers a record for one of `count` partitions, unless the buffer is full."""
        if partition is None:
            has_key = record.HasField("key")
            partition = partition_for_key(record.key, count) if has_key else self._keyless % count
        elif not 0 <= partition < 2**31:
            raise InvalidError(f"partition is {partition}, expected 0 to {count - 1}")
        size = record.ByteSize() + _RECORD_OVERHEAD
        with self._changed:
            if not self._has_room(size):
                return False
            if self._is_closed:
                raise ClosedError("the producer is closed")
            batch = self._open_batch(topic, partition, size)
            batch.entries.append((record, future, size))
            batch.size += size
            self._buffered += size
        return True

    async def _flush(self, timeout: float | None) -> None:
        if timeout is not None and not 0 <= timeout <= threading.TIMEOUT_MAX:
            raise InvalidError(f"timeout is {timeout!r}, expected 0 or more seconds, or None")
        with self._changed:
            ends = {p: p.finished + sum(len(b.entries) for b in p.batches) for p in self._waiting}
            self._flushes[token := object()] = self._error
            try:
                await self._changed.until(lambda: all(p.finished >= ends[p] for p in ends), timeout)
            finally:
                error = self._flushes.pop(token)
            if pending := sum(max(end - p.finished, 0) for p, end in ends.items()):
                late = FlushTimeoutError(
                    f"{pending} records were not confirmed within {timeout} s, and are still "
                    "being sent: flush again to learn their outcome"
                )
                late.pending = pending
                raise late
            if self._error is error:
                self._error = self._failed = None
        if error is not None:
            raise error

    def _stop(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _has_room(self, size: int) -> bool:
        return self._is_closed or not self._buffered or self._buffered + size <= self._buffer_bytes

    def _open_batch(self, topic: str, number: int, size: int) -> _Batch[F]:
        partition = self._partitions.get((topic, number))
        if partition is None:
            partition = self._partitions[topic, number] = _Partition(topic, number)
        batches = partition.batches
        if not batches or batches[-1].is_sealed or batches[-1].size + size > self._batch_bytes:
            batches.append(_Batch(time.monotonic() + self._connection.timeout))
            self._waiting[partition] = None
            self._changed.notify_all()
        return batches[-1]

    async def _run(self) -> None:
        while ready := await self._take():
            results: list[pb.ProduceResult | KontikiError]
            try:
                results = await self._produce(ready)
            except Exception as cause:  # Any failure must reach the futures.
                error = (
                    cause if isinstance(cause, KontikiError) else UnknownOutcomeError(repr(cause))
                )
                batches = [batch for own in ready.values() for batch in own]
                if len(batches) > 1 and not error.is_retryable:
                    # One batch may be the cause, and must not fail the others.
                    for batch in batches:
                        batch.is_alone = True
                        batch.may_be_stored |= _may_be_stored(error)
                    continue
                results = [copy.copy(error) for _ in batches]
            rest = iter(results)
            for partition, own in ready.items():
                self._handle_results(partition, own, list(islice(rest, len(own))))

    def _handle_results(
        self,
        partition: _Partition[F],
        batches: list[_Batch[F]],
        results: list[pb.ProduceResult | KontikiError],
    ) -> None:
        for index, batch in enumerate(batches):
            # A batch must keep its sequence numbers while a later one may still arrive.
            batch.may_be_stored |= any(map(_may_be_stored, results[index:]))
        for result in results:
            if isinstance(result, KontikiError):
                self._handle_failure(partition, result)
                break
            self._finish(partition, result.base_offset)

    async def _take(self) -> _Ready[F]:
        """Waits for partitions whose oldest batch is due. Returns none once all work is done."""
        with self._changed:
            while True:
                now = time.monotonic()
                if due := [p for p in self._waiting if p.retry_at <= now]:
                    break
                if self._is_closed and not self._waiting:
                    return {}
                delay = min((p.retry_at - now for p in self._waiting), default=None)
                await self._changed.until(self._has_work, delay)
            self._keyless = random.getrandbits(31)
            return self._seal(due)

    def _seal(self, due: list[_Partition[F]]) -> _Ready[F]:
        ready: _Ready[F] = {}
        size = count = 0
        for partition in due:
            limit = 1 if partition.batches[0].is_sealed else _BATCHES_PER_PARTITION
            for batch in islice(partition.batches, limit):
                size, count = size + batch.size, count + 1
                is_full = size > _REQUEST_BYTES or count > _BATCHES_PER_REQUEST
                if ready and (batch.is_alone or is_full):
                    return ready
                batch.is_sealed = True
                ready.setdefault(partition, []).append(batch)
                self._waiting[partition] = self._waiting.pop(partition)
                if batch.is_alone:
                    return ready
        return ready

    def _has_work(self) -> bool:
        now = time.monotonic()
        return any(p.retry_at <= now for p in self._waiting) if self._waiting else self._is_closed

    async def _produce(self, ready: _Ready[F]) -> list[pb.ProduceResult | KontikiError]:
        request = pb.ProduceRequest()
        for partition, batches in ready.items():
            identity = partition.identity = partition.identity or await self._current_identity()
            sequence = partition.sequence
            for batch in batches:
                batch.has_successor |= batch is not batches[-1]
                records = request.partitions.add(
                    topic=partition.topic, partition=partition.number
                ).records
                records.records.extend(record for record, _, _ in batch.entries)
                records.compression = self._compression
                records.producer.producer_id = identity.producer_id
                records.producer.producer_epoch = identity.producer_epoch
                records.producer.base_sequence = sequence
                sequence = (sequence + len(batch.entries)) % 2**31
        timeout = min(self._connection.attempt_timeout, self._connection.timeout)
        response = await self._connection.attempt_async(
            "Log/Produce", request, pb.ProduceResponse, timeout
        )
        if len(response.results) != len(request.partitions):
            raise UnknownOutcomeError("the response has the wrong number of results")
        results = [from_proto(r.error) if r.HasField("error") else r for r in response.results]
        for result in results:
            if isinstance(result, KontikiError) and result.is_retryable:
                self._connection.failed_in_response(result)
                break
        return results

    async def _current_identity(self) -> pb.InitProducerResponse:
        if self._identity is None:
            try:
                self._identity = await self._connection.call_async(
                    "Log/InitProducer",
                    pb.InitProducerRequest(),
                    pb.InitProducerResponse,
                    idempotent=True,
                )
            except UnknownOutcomeError as error:  # No record was sent.
                raise UnavailableError(str(error), error.code) from None
        return self._identity

    def _handle_failure(self, partition: _Partition[F], error: KontikiError) -> None:
        batch = partition.batches[0]
        # The partition has forgotten this producer. Starting again is safe only for a new batch.
        is_forgotten = error.code in _SEQUENCE_GAP_CODES and not batch.may_be_stored
        if is_forgotten:
            self._drop_identity(partition)
        now = time.monotonic()
        if (error.is_retryable or _is_node_fault(error) or is_forgotten) and now < batch.deadline:
            partition.retry_at = now + backoff(partition.failures, error)
            partition.failures += 1
        elif batch.may_be_stored:
            # The batch may still arrive, so the next one cannot know its sequence number.
            self._drop_identity(partition)
            while partition.batches and partition.batches[0].may_be_stored:
                self._finish(partition, after_unknown(copy.copy(error)))
        else:
            self._handle_refusal(partition, error)

    def _handle_refusal(self, partition: _Partition[F], error: KontikiError) -> None:
        batch = partition.batches[0]
        if batch.has_successor:
            # The successor gets other sequence numbers, and a delayed copy must not fit after it.
            self._drop_identity(partition)
        if isinstance(error, InvalidError) and len(batch.entries) > 1:
            self._split(partition)
        else:
            if isinstance(error, NotFoundError):
                self._connection.forget_topic(partition.topic)
            self._finish(partition, error)

    def _drop_identity(self, partition: _Partition[F]) -> None:
        if partition.identity is self._identity:
            self._identity = None
        partition.identity, partition.sequence = None, 0

    def _split(self, partition: _Partition[F]) -> None:
        """Halves a refused batch, so that only the records that cause the refusal fail."""
        with self._changed:
            batch = partition.batches.popleft()
            middle = len(batch.entries) // 2
            for entries in (batch.entries[middle:], batch.entries[:middle]):
                size = sum(size for _, _, size in entries)
                partition.batches.appendleft(_Batch(batch.deadline, entries, size, is_sealed=True))

    def _finish(self, partition: _Partition[F], outcome: int | KontikiError) -> None:
        batch = partition.batches[0]
        partition.failures = 0
        if isinstance(outcome, KontikiError):
            with self._changed:
                self._error = self._error or outcome
                self._flushes = {key: first or outcome for key, first in self._flushes.items()}
            self._fail([future for _, future, _ in batch.entries], outcome)
        else:
            partition.sequence = (partition.sequence + len(batch.entries)) % 2**31
            for offset, (_, future, _) in enumerate(batch.entries, outcome):
                try:
                    future.set_result(RecordPosition(partition.topic, partition.number, offset))
                except asyncio.InvalidStateError:
                    pass  # The application has cancelled the future.
        # Removed last, so that `flush` finds the batch until its futures are resolved.
        with self._changed:
            partition.batches.popleft()
            partition.finished += len(batch.entries)
            if not partition.batches:
                del self._waiting[partition]
            self._buffered -= batch.size
            self._changed.notify_all()
