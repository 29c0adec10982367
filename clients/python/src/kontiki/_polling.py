"""The polls, commits and rebalances of both consumers."""

import math
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any

from kontiki._connection import BaseConnection, logger
from kontiki._fetcher import Fetched, Fetcher, Start, Target
from kontiki._membership import FixedAssignment, Membership, Partition
from kontiki._process import Owner
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import ClosedError, DeniedError, InvalidError, KontikiError
from kontiki.messages import Record
from kontiki.transactions import AsyncTransactionCalls

Callback = Callable[[Any, list[Partition]], object]

_COMMIT_SECONDS = 1.0
# Also the longest time for which a waiting poll delays a rebalance, `resume` or `stop`.
_FETCH_SECONDS = 0.5


@dataclass(frozen=True, kw_only=True)
class ConsumerOptions:
    """The arguments of `Client.consumer`."""

    group: str
    topics: list[str]
    pattern: str
    assign: list[Partition]
    start: Start
    auto_commit: bool
    session_timeout: float
    rebalance_timeout: float
    convert: Conversion | None
    on_assign: Callback | None
    on_revoke: Callback | None
    on_lost: Callback | None
    retry_forever: bool

    def __post_init__(self) -> None:
        if self.start not in ("earliest", "latest"):
            raise InvalidError(f'start is {self.start!r}, expected "earliest" or "latest"')
        if bool(self.topics or self.pattern) == bool(self.assign):
            raise InvalidError("a consumer needs either at least one topic or a pattern, or assign")
        if not all(isinstance(key, tuple) and len(key) == 2 for key in self.assign):
            raise InvalidError(f"assign is {self.assign!r:.60}, expected [(topic, partition), ...]")
        if self.session_timeout <= 0:
            raise InvalidError("a consumer needs a session_timeout above 0")


class _Records(list[Record]):
    """The result of a poll. It notes how many records the furthest loop over it has reached."""

    reached = 0
    # Whether a loop has run to its end.
    is_exhausted = False
    # For each running loop, the number of records that it has reached.
    loops: tuple[list[int], ...] = ()
    # The index of the first record whose processing may have been interrupted.
    interrupted_at: int | None = None

    def __iter__(self) -> Iterator[Record]:
        position = [0]
        self.loops += (position,)
        try:
            for count, record in enumerate(super().__iter__(), 1):
                position[0] = count
                if count > self.reached:
                    self.reached = count
                yield record
            self.is_exhausted = True
        finally:
            self.loops = tuple(it for it in self.loops if it is not position)


class BaseConsumer(ABC):
    """A subclass serializes the coroutines, and decides which returned records are processed."""

    _membership: Membership | FixedAssignment

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        self._connection = connection
        self._options = options
        self._owner = Owner("consumer")
        topics = {*options.topics, *(topic for topic, _ in options.assign)}
        self._fetcher = Fetcher(connection, topics, options.start, metadata_of(options.convert))
        self._stopped = threading.Event()
        self._is_open = self._is_closed = self._is_in_callback = False
        self._version = self._incarnation = 0
        # The commits of other tasks that wait for the current poll, which ends early for them.
        self._commits_waiting = 0
        # The records that the application has, but may not have processed.
        self._returned: list[Fetched] = []
        self._result = _Records()
        # The partitions of pending callbacks. One that fails or is cancelled is called again.
        self._added: frozenset[Partition] = frozenset()
        self._lost: frozenset[Partition] = frozenset()
        self._commit_at = time.monotonic() + _COMMIT_SECONDS

    @property
    def assignment(self) -> list[tuple[str, int]]:
        """The topic and number of each partition, as of the last poll."""
        self._owner.check()
        return sorted(self._fetcher.assigned)

    @property
    def paused(self) -> list[tuple[str, int]]:
        """The partitions that are paused."""
        self._owner.check()
        return sorted(self._fetcher.paused)

    @property
    def stopped(self) -> bool:
        """Whether `stop` or `close` was called, which a loop of polls must check."""
        return self._stopped.is_set()

    def seek(self, topic: str, partition: int, to: Target) -> None:
        """Continues an assigned partition at an offset, "earliest", "latest" or a `datetime`.

        The next commit stores that position. An offset outside the log falls back to `start`.
        """
        self._check_usable()
        self._fetcher.seek((topic, partition), to)

    def pause(self, partitions: Iterable[tuple[str, int]] | None = None) -> None:
        """Returns no records of these partitions, by default all that are assigned now.

        That lasts until they are resumed or revoked. Keep polling, so that rebalances proceed.
        """
        self._check_usable()
        self._fetcher.set_paused(partitions, True)

    def resume(self, partitions: Iterable[tuple[str, int]] | None = None) -> None:
        """Continues these partitions, by default all, at the first record not yet returned."""
        self._check_usable()
        self._fetcher.set_paused(partitions, False)

    def stop(self) -> None:
        """Ends the iteration and any waiting poll. Safe in another thread or a signal handler."""
        self._stopped.set()

    @abstractmethod
    async def _complete(self, result: object) -> None:
        """Returns once the work of a callback with this result is done."""

    def _check_usable(self) -> None:
        self._owner.check()
        if self._is_closed:
            raise ClosedError("the consumer is closed")

    async def _open(self) -> None:
        if self._is_open:
            return
        connection, it = self._connection, self._options
        for topic in it.topics:
            await connection.partition_count_async(topic)  # A misspelled topic would stay silent.
        if it.assign:
            offsets = await self._committed_offsets()
            self._membership = FixedAssignment(connection, it.group, offsets)
            self._fetcher.assign(offsets)
            self._added = self._fetcher.assigned
        else:
            self._membership = Membership(
                connection,
                it.group,
                it.topics,
                it.pattern,
                it.session_timeout,
                it.rebalance_timeout,
            )
        self._is_open = True

    async def _committed_offsets(self) -> dict[Partition, int | None]:
        numbers: dict[str, set[int]] = {}
        for topic, number in self._options.assign:
            count = await self._connection.partition_count_async(topic)
            if number not in range(count):
                raise InvalidError(f"{topic!r} has partitions 0 to {count - 1}, not {number!r}")
            numbers.setdefault(topic, set()).add(number)
        calls, offsets = AsyncTransactionCalls(self._connection), {}
        for topic in numbers:
            found = await calls.committed_offsets(self._options.group, topic, numbers[topic])
            offsets.update({(topic, number): offset for number, offset in found.items()})
        return offsets

    def _poll_buffer(self, max_records: int) -> list[Record]:
        """Starts a poll. If it returns no records, `_poll_nodes` must continue it."""
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        if max_records < 1:
            raise InvalidError(f"max_records is {max_records}, expected at least 1")
        if self._is_in_callback:
            raise InvalidError("a rebalance callback runs within a poll, and cannot poll itself")
        self._mark_processed()
        is_due = self._fetcher.has_requests or time.monotonic() >= self._commit_at
        return (
            self._take(max_records) if not is_due and self._membership.is_at(self._version) else []
        )

    async def _poll_nodes(self, timeout: float | None, max_records: int) -> list[Record]:
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            try:
                await self._fill(deadline)
                break
            except KontikiError as error:
                if not (self._options.retry_forever and error.is_retryable):
                    raise
                logger.warning("retrying a poll of group %r: %s", self._options.group, error)
            await self._connection.runtime.sleep(_wait_until(deadline))
            if self._is_over(deadline):
                return []
        # Nothing is awaited from here on, so a cancelled poll has taken no records.
        return self._take(max_records)

    def _take(self, max_records: int) -> list[Record]:
        buffer = self._fetcher.buffer
        taken = list(islice(buffer, min(max_records, len(buffer))))
        # In this order, Ctrl-C at any point leaves each record buffered or returned.
        self._result = _Records([record for record, _ in taken])
        self._returned = taken
        for _ in taken:
            buffer.popleft()
        return self._result

    async def _fill(self, deadline: float) -> None:
        await self._maintain()
        while not self._fetcher.buffer and not self._stopped.is_set():
            wait = _wait_until(deadline)
            if not await self._fetcher.fetch(
                wait, lambda: self._options.retry_forever and self._is_over(deadline)
            ):
                await self._membership.wait(self._version, wait)
            await self._maintain()
            if self._is_over(deadline):
                break

    def _is_over(self, deadline: float) -> bool:
        return self._stopped.is_set() or self._commits_waiting > 0 or time.monotonic() >= deadline

    def _mark_processed(self, count: int | None = None) -> None:
        for record, next_offset in self._returned if count is None else self._returned[:count]:
            self._fetcher.processed[record.topic, record.partition] = next_offset
        del self._returned[:count]

    def _take_back(self, start: int = 0) -> None:
        """Treats the returned records from this index on as unread."""
        self._fetcher.rewind(self._returned[start:])
        del self._returned[start:]

    def _take_back_unreached(self) -> None:
        """Takes back a poll's result from the record at which a loop has left it.

        At the last record, that is usually a `break` after all work is done.
        """
        if not self._result.is_exhausted and 0 < self._result.reached < len(self._result):
            self._take_back(self._count_before(self._result.reached - 1))

    def _take_back_interrupted(self) -> None:
        if (index := self._result.interrupted_at) is not None:
            self._take_back(self._count_before(index) if index else 0)

    def _count_before(self, index: int) -> int:
        """The number of returned records that precede all of the poll's result from `index` on."""
        # The application may have sorted or shortened the list.
        rest = set(map(id, self._result[index:]))
        indexes = (i for i, (record, _) in enumerate(self._returned) if id(record) in rest)
        return next(indexes, len(self._returned))

    async def _commit(self) -> None:
        await self._fetcher.apply_requests()
        if self._fetcher.processed:
            await self._membership.commit(self._incarnation, self._fetcher.processed)
            self._fetcher.processed.clear()

    async def _commit_automatically(self) -> None:
        try:
            if self._options.auto_commit or self._commits_waiting:
                await self._commit()
        except KontikiError as error:
            if isinstance(error, DeniedError | InvalidError):
                raise
            logger.warning("failed to commit, so records may be read again: %s", error)
        self._commit_at = time.monotonic() + _COMMIT_SECONDS

    async def _maintain(self) -> None:
        """Commits when that is due, and applies a changed assignment, seeks and pauses."""
        if time.monotonic() >= self._commit_at and self._membership.version() == self._version:
            await self._commit_automatically()
        while (version := self._membership.version()) != self._version:
            await self._rebalance(*self._membership.assignment())
            self._version = version
        if self._fetcher.has_requests:
            await self._fetcher.apply_requests()

    async def _rebalance(self, incarnation: int, offsets: dict[Partition, int | None]) -> None:
        await self._revoke(incarnation, offsets)
        self._added = frozenset(offsets) - (self._fetcher.assigned - self._added)
        self._fetcher.assign(offsets)
        self._membership.release(offsets)
        await self._notify(self._options.on_assign, self._added)
        self._added = frozenset()

    async def _revoke(self, incarnation: int, kept: Iterable[Partition]) -> None:
        if incarnation != self._incarnation:
            self._incarnation = incarnation
            self._lost |= self._fetcher.assigned - self._added
            self._fetcher.assign({})
        await self._notify(self._options.on_lost, self._lost)
        self._lost = frozenset()
        revoked = self._fetcher.assigned.difference(kept, self._added)
        await self._notify(self._options.on_revoke, revoked)
        await self._commit_automatically()

    async def _notify(self, callback: Callback | None, partitions: Collection[Partition]) -> None:
        if callback is not None and partitions:
            self._is_in_callback = True
            try:
                await self._complete(callback(self, sorted(partitions)))
            finally:
                self._is_in_callback = False

    async def _close(self) -> None:
        if self._is_in_callback:
            raise InvalidError("a rebalance callback cannot close its consumer: call stop()")
        if self._is_open:
            self._is_open = False
            try:
                self._take_back()  # A commit in `on_revoke` must not include them.
                await self._revoke(self._membership.assignment()[0], ())
            finally:
                self._is_closed = True
                await self._membership.leave()
        self._is_closed = True


def _wait_until(deadline: float) -> float:
    return max(0.0, min(deadline - time.monotonic(), _FETCH_SECONDS))
