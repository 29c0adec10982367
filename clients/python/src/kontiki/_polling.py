"""The polls, commits and rebalances of both consumers."""

import math
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Any

from kontiki import _codes
from kontiki._connection import BaseConnection, logger
from kontiki._fetcher import Fetcher, Start, Target
from kontiki._last_poll import LastPoll
from kontiki._membership import (
    FixedAssignment,
    Membership,
    Partition,
    Stored,
    describe_partitions,
    has_offsets,
)
from kontiki._process import Owner
from kontiki._runtime import Work
from kontiki.conversion import Conversion, metadata_of
from kontiki.errors import ClosedError, ConflictError, DeniedError, InvalidError, KontikiError
from kontiki.messages import Record

Callback = Callable[[Any, list[Partition]], object]
Processed = Record | Iterable[Record] | Mapping[Partition, int]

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
    explicit_commit: bool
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
        if self.auto_commit and not self.explicit_commit:
            raise InvalidError(
                f"the consumer of group {self.group!r:.60} cannot know which records are "
                "processed: pass explicit_commit=True, and call commit(record) after the work"
            )


class BaseConsumer(ABC):
    """A subclass serializes the polls, and separately the commits."""

    _membership: Membership | FixedAssignment

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        self._connection = connection
        self._options = options
        self._owner = Owner("consumer")
        topics = {*options.topics, *(topic for topic, _ in options.assign)}
        metadata = metadata_of(options.convert)
        self._fetcher = Fetcher(connection, options.group, topics, metadata)
        self._last_poll = LastPoll(self._fetcher, options.explicit_commit)
        self._stopped = threading.Event()
        self._is_open = self._is_closed = self._is_in_callback = False
        # Whether this is the group's first start with "latest", and the ends are not yet known.
        self._needs_ends = False
        self._version = self._incarnation = 0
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

        The next commit stores that position. An offset outside the log means "earliest".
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
    def _before_poll(self) -> None:
        """Counts or repeats the records of the last poll."""

    @abstractmethod
    def _before_commit_of_all(self) -> None:
        """Counts the records of the last poll, or refuses a commit without an argument."""

    @abstractmethod
    async def _in_turn(self, commit: Callable[[], Work[None]]) -> None:
        """Runs a commit after the earlier ones."""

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
            for topic, number in it.assign:
                count = await connection.partition_count_async(topic)
                if number not in range(count):
                    raise InvalidError(f"{topic!r} has partitions 0 to {count - 1}, not {number!r}")
            self._membership = FixedAssignment(connection, it.group)
            stored = await self._membership.assign(it.assign)
            # Only these partitions count: the others belong to consumers with their own start.
            if it.start == "latest" and all(at is None for at in stored.values()):
                await self._fetcher.start_at_ends(stored)
            self._fetcher.assign(stored)
            self._added = self._fetcher.assigned
        else:
            if it.start == "latest":
                # After joining, the offsets could be those of a member that starts with this one.
                self._needs_ends = not await has_offsets(connection, it.group, it.topics)
            self._membership = Membership(
                connection,
                it.group,
                it.topics,
                it.pattern,
                it.session_timeout,
                it.rebalance_timeout,
            )
        self._is_open = True

    def _poll_buffer(self, max_records: int) -> list[Record]:
        """Starts a poll. If it returns no records, `_poll_nodes` must continue it."""
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        if max_records < 1:
            raise InvalidError(f"max_records is {max_records}, expected at least 1")
        if self._is_in_callback:
            raise InvalidError("a rebalance callback runs within a poll, and cannot poll itself")
        with self._fetcher.lock:
            self._before_poll()
        is_due = self._fetcher.has_requests or self._is_commit_due()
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
        with self._fetcher.lock:
            self._last_poll.hand_out(taken)
            for record, _ in taken:
                self._fetcher.returned[record.topic, record.partition] = record.offset
                buffer.popleft()
        return [record for record, _ in taken]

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
        return self._stopped.is_set() or time.monotonic() >= deadline

    def _is_commit_due(self) -> bool:
        return self._fetcher.has_new_starts or time.monotonic() >= self._commit_at

    def _start_commit(self, processed: Processed | None) -> Work[None]:
        """Decides what a commit covers at the time of the call, which may precede its `await`."""
        self._check_usable()
        fetcher, may_rewind = self._fetcher, isinstance(processed, Mapping)
        named = None if processed is None else _offsets_of(processed)
        with fetcher.lock:
            if named is None:
                self._before_commit_of_all()
            else:
                self._check_assigned(named)
                self._last_poll.count_named(named, may_rewind)
            targets = fetcher.targets() if named is None else named
            needed = list(fetcher.changes(fetcher.processed) if named is None else named)
            incarnation = self._incarnation

        async def commit() -> None:
            offsets = await fetcher.resolve(targets)
            if not may_rewind:
                fetcher.observe(await self._membership.stored(offsets))
            if incarnation != self._incarnation:
                message = "the member has lost its partitions: their records are read again"
                raise ConflictError(message, _codes.GROUP_NOT_ASSIGNED)
            await self._store_starts()
            revoked = [key for key in needed if key not in fetcher.assigned]
            owned = {key: at for key, at in offsets.items() if key in fetcher.assigned}
            await self._store(owned if may_rewind else fetcher.advances(owned), expected={})
            self._check_assigned(revoked)

        return self._in_turn(commit)

    def _check_assigned(self, keys: Iterable[Partition]) -> None:
        for key in keys:
            if key not in self._fetcher.assigned:
                raise ConflictError(
                    f"cannot commit {key!r}, which is not assigned to this consumer: its owner "
                    "continues at the last commit",
                    _codes.GROUP_NOT_ASSIGNED,
                )

    async def _store(self, offsets: Mapping[Partition, int], expected: Stored) -> None:
        if offsets:
            self._fetcher.begin_commit(offsets)
            await self._membership.commit(self._incarnation, offsets, expected)
            self._fetcher.end_commit(offsets)

    async def _store_starts(self) -> None:
        """Without an offset, a partition would later look as if it had been added."""
        if (fetcher := self._fetcher).starts:
            fetcher.observe(stored := await self._membership.stored(list(fetcher.starts)))
            await self._store(fetcher.advances(fetcher.starts), expected=stored)

    async def _commit_automatically(self) -> None:
        fetcher = self._fetcher

        async def commit() -> None:
            if not self._options.auto_commit:
                return
            await fetcher.apply_requests()
            # A group's first member gets every partition, and must release none without a start.
            unused = {k: at for k, at in fetcher.first_starts.items() if k not in fetcher.assigned}
            await self._membership.commit_starts(self._incarnation, unused)
            await self._store_starts()

        try:
            # Even without `auto_commit`, so that a rebalance waits for the commits in progress.
            await self._in_turn(commit)
        except KontikiError as error:
            is_full = error.code == _codes.PERMANENT_GROUPS_LIMIT
            if is_full or isinstance(error, DeniedError | InvalidError):
                raise
            logger.warning("failed to commit, so records may be read again: %s", error)
        self._commit_at, fetcher.has_new_starts = time.monotonic() + _COMMIT_SECONDS, False

    async def _maintain(self) -> None:
        """Commits when that is due, and applies a changed assignment, seeks and pauses."""
        if self._is_commit_due() and self._membership.version() == self._version:
            await self._commit_automatically()
        while (version := self._membership.version()) != self._version:
            await self._rebalance(*self._membership.assignment())
            self._version = version
        if self._fetcher.has_requests:
            await self._fetcher.apply_requests()

    async def _rebalance(self, incarnation: int, offsets: dict[Partition, int | None]) -> None:
        if self._needs_ends:
            found = await describe_partitions(self._connection, self._options.group)
            await self._fetcher.start_at_ends((it.topic, it.partition) for it in found)
            self._needs_ends = False
        await self._revoke(incarnation, offsets)
        if offsets and self._options.auto_commit:
            # The other partitions get their offsets from their owners.
            starts = self._fetcher.first_starts
            self._fetcher.first_starts = {key: starts[key] for key in offsets if key in starts}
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
                await self._revoke(self._membership.assignment()[0], ())
            finally:
                self._is_closed = True
                self._fetcher.report_uncommitted(self._fetcher.assigned)
                await self._membership.leave()
        self._is_closed = True


def _offsets_of(processed: Processed) -> dict[Partition, int]:
    """Returns the next offset to read in each partition."""
    if isinstance(processed, Mapping):
        offsets = dict(processed)
        for key, offset in offsets.items():
            is_partition = isinstance(key, tuple) and len(key) == 2
            if not (is_partition and isinstance(offset, int) and 0 <= offset < 2**63):
                raise InvalidError(
                    f"cannot commit {key!r:.60}: {offset!r:.60}: expected a mapping of "
                    "(topic, partition) to an offset of 0 or more"
                )
        return offsets
    offsets = {}
    for record in processed if isinstance(processed, Iterable) else [processed]:
        if not isinstance(record, Record):
            raise InvalidError(f"cannot commit {record!r:.60}: expected records, or a mapping")
        key = record.topic, record.partition
        offsets[key] = max(record.offset + 1, offsets.get(key, 0))
    return offsets


def _wait_until(deadline: float) -> float:
    return max(0.0, min(deadline - time.monotonic(), _FETCH_SECONDS))
