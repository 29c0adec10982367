"""A member of a consumer group."""

import math
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Literal

from kontiki._connection import Connection, logger
from kontiki._membership import Membership, Partition
from kontiki._process import Owner
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import (
    ClosedError,
    DeniedError,
    InvalidError,
    KontikiError,
    OffsetOutOfRangeError,
    from_proto,
)
from kontiki.messages import Record, decode_record
from kontiki.v1 import log_pb2 as pb

Start = Literal["earliest", "latest"]

_COMMIT_SECONDS = 1.0
# Also the longest time for which a waiting poll delays a rebalance or `stop`.
_FETCH_SECONDS = 0.5
_PARTITIONS_PER_REQUEST = 1024


class Consumer:
    """Reads the partitions that its group assigns to it. Create it with `Client.consumer`.

    Delivery is at least once. A record counts as processed when the application asks for more
    records, calls `commit`, or leaves the `with` block without an exception. Calls from several
    threads are serialized, but then one thread's poll marks the other's records as processed.
    """

    def __init__(
        self,
        connection: Connection,
        group: str,
        topics: Sequence[str],
        start: Start,
        auto_commit: bool,
        session_timeout: float,
        rebalance_timeout: float,
        convert: Conversion | None = None,
    ) -> None:
        if start not in ("earliest", "latest"):
            raise InvalidError(f'start is {start!r}, expected "earliest" or "latest"')
        if not topics or session_timeout <= 0:
            raise InvalidError("a consumer needs at least one topic and a session_timeout above 0")
        for topic in topics:
            connection.partition_count(topic)  # A misspelled topic would just stay silent.
        self._connection = connection
        self._owner = Owner("consumer")
        self._start = start
        self._metadata = metadata_of(convert)
        self._auto_commit = auto_commit
        self._lock = threading.RLock()
        self._stopped = threading.Event()
        self._is_closed = False
        self._version = self._incarnation = 0
        # The next offset to fetch in each partition; None until it is looked up.
        self._positions: dict[Partition, int | None] = {}
        # Each record has the offset to commit after it.
        self._buffer: deque[tuple[Record, int]] = deque()
        # The offsets to commit, before and after the application has processed their records.
        self._returned: dict[Partition, int] = {}
        self._processed: dict[Partition, int] = {}
        self._commit_at = time.monotonic() + _COMMIT_SECONDS
        self._membership = Membership(connection, group, topics, session_timeout, rebalance_timeout)

    def __enter__(self) -> "Consumer":
        return self

    def __exit__(self, exception: object, *_: object) -> None:
        if not self._owner.is_current:
            return
        with self._lock:
            if exception is None:
                self._mark_processed()
            self.close()

    def __iter__(self) -> Iterator[Record]:
        """Yields records until `stop` or `close` is called."""
        while not self._stopped.is_set():
            yield from self.poll(max_records=1)

    @property
    def assignment(self) -> list[tuple[str, int]]:
        """The topic and number of each partition, as of the last poll."""
        self._owner.check()
        with self._lock:
            return sorted(self._positions)

    def poll(self, timeout: float | None = None, *, max_records: int = 500) -> list[Record]:
        """Returns the next records, or none if the wait ends at `timeout` seconds or `stop`.

        While the cluster is unavailable, the call can last for the client's timeout.
        """
        self._owner.check()
        if max_records < 1:
            raise InvalidError(f"max_records is {max_records}, expected at least 1")
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        with self._lock:
            if self._is_closed:
                raise ClosedError("the consumer is closed")
            self._mark_processed()
            self._maintain()
            while not self._buffer and not self._stopped.is_set():
                wait = max(0.0, min(deadline - time.monotonic(), _FETCH_SECONDS))
                if self._positions:
                    self._fetch(wait)
                else:
                    self._membership.wait(self._version, wait)
                self._maintain()
                if time.monotonic() >= deadline:
                    break
            taken = [self._buffer.popleft() for _ in range(min(max_records, len(self._buffer)))]
            for record, next_offset in taken:
                self._returned[record.topic, record.partition] = next_offset
            return [record for record, _ in taken]

    def commit(self) -> None:
        """Commits all records returned so far. Raises `ConflictError` if a partition was lost."""
        self._owner.check()
        with self._lock:
            if self._is_closed:
                raise ClosedError("the consumer is closed")
            self._mark_processed()
            self._commit()

    def stop(self) -> None:
        """Ends the iteration and any waiting poll. Safe in another thread or a signal handler."""
        self._stopped.set()

    def close(self) -> None:
        """Commits the processed records if `auto_commit` is set, and leaves the group."""
        if not self._owner.is_current:
            return  # The membership and the offsets are those of the parent process.
        self.stop()
        with self._lock:
            if not self._is_closed:
                self._is_closed = True
                try:
                    self._commit_automatically()
                finally:
                    self._membership.leave()

    def _mark_processed(self) -> None:
        self._processed.update(self._returned)
        self._returned.clear()

    def _commit(self) -> None:
        if self._processed:
            self._membership.commit(self._incarnation, self._processed)
            self._processed.clear()

    def _commit_automatically(self) -> None:
        try:
            if self._auto_commit:
                self._commit()
        except KontikiError as error:
            if isinstance(error, DeniedError | InvalidError):
                raise
            logger.warning("failed to commit, so records may be read again: %s", error)
        self._commit_at = time.monotonic() + _COMMIT_SECONDS

    def _maintain(self) -> None:
        """Commits when that is due, and applies a changed assignment."""
        if self._membership.version() == self._version and time.monotonic() < self._commit_at:
            return
        self._commit_automatically()
        version = self._membership.version()
        if version == self._version:
            return
        incarnation, assigned = self._membership.assignment()
        kept = assigned.keys() & self._positions if incarnation == self._incarnation else set()
        self._version, self._incarnation = version, incarnation
        self._positions = {k: self._positions[k] if k in kept else assigned[k] for k in assigned}
        self._processed = {k: offset for k, offset in self._processed.items() if k in kept}
        self._buffer = deque(it for it in self._buffer if (it[0].topic, it[0].partition) in kept)
        self._membership.release(self._positions)

    def _fetch(self, wait: float) -> None:
        keys = list(self._positions)[:_PARTITIONS_PER_REQUEST]
        self._look_up([key for key in keys if self._positions[key] is None])
        request = pb.FetchRequest(max_wait_ms=int(wait * 1000))
        for topic, number in keys:
            offset = self._positions[topic, number] or 0
            request.partitions.add(topic=topic, partition=number, offset=offset)

        def check(response: pb.FetchResponse) -> None:
            # A partition that fails must not hold up the records of the others.
            has_records = any(part.records for part in response.partitions)
            for part in response.partitions:
                if part.HasField("error"):
                    error = from_proto(part.error)
                    if not isinstance(error, OffsetOutOfRangeError) and not (
                        error.is_retryable and has_records
                    ):
                        raise error

        response = self._connection.call(
            "Log/Fetch",
            request,
            pb.FetchResponse,
            idempotent=True,
            wait=wait,
            check=check,
            metadata=self._metadata,
        )
        for part in response.partitions:
            self._accept(part)
        # Responses are limited in size, so each partition takes its turn at the front.
        for key in keys if len(keys) < len(self._positions) else keys[:1]:
            self._positions[key] = self._positions.pop(key)

    def _accept(self, part: pb.FetchedPartition) -> None:
        key = (part.topic, part.partition)
        if not part.HasField("error"):
            if records := [decode_record(*key, record) for record in part.records]:
                self._buffer.extend((record, record.offset + 1) for record in records[:-1])
                # Markers and aborted records can follow the last record.
                self._buffer.append((records[-1], part.next_offset))
            elif part.next_offset != self._positions[key]:
                self._processed[key] = part.next_offset  # Only markers or aborted records.
            self._positions[key] = part.next_offset
        elif isinstance(error := from_proto(part.error), OffsetOutOfRangeError):
            logger.warning("continuing at the %s offset of %r: %s", self._start, key, error)
            self._positions[key] = None

    def _look_up(self, keys: list[Partition]) -> None:
        if not keys:
            return
        request = pb.ListOffsetsRequest()
        for topic, number in keys:
            query = request.queries.add(topic=topic, partition=number)
            setattr(query, self._start, True)

        def check(response: pb.ListOffsetsResponse) -> None:
            for result in response.results:
                if result.HasField("error"):
                    raise from_proto(result.error)

        response = self._connection.call(
            "Log/ListOffsets", request, pb.ListOffsetsResponse, idempotent=True, check=check
        )
        for key, result in zip(keys, response.results, strict=True):
            # Committed too, so that the next owner does not start at a later "latest".
            self._positions[key] = self._processed[key] = result.offset
