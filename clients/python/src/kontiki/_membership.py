"""The membership of a consumer in its group: assignments, heartbeats and commits."""

import time
from collections.abc import Iterable, Mapping, Sequence

from kontiki import _codes
from kontiki._connection import BaseConnection, backoff, logger
from kontiki._runtime import Flag
from kontiki._stream import Stream
from kontiki.errors import (
    ConflictError,
    KontikiError,
    NotFoundError,
    UnknownOutcomeError,
    from_proto,
)
from kontiki.messages import to_ms
from kontiki.transactions import AsyncTransactionCalls
from kontiki.unit import AsyncUnit
from kontiki.v1 import groups_pb2 as pb
from kontiki.v1 import transactions_pb2

Partition = tuple[str, int]
# The offsets of a group; None in a partition without a commit.
Stored = Mapping[Partition, int | None]

_REJOIN_CODES = (
    _codes.GROUP_UNKNOWN_MEMBER,
    _codes.GROUP_INSTANCE_FENCED,
    _codes.GROUP_EPOCH_FENCED,
)
_LEAVE_SECONDS = 5.0
_OFFSETS_PER_COMMIT = 10_000


class Membership:
    """Keeps a `Join` stream open, in the background, while the application processes records."""

    def __init__(
        self,
        connection: BaseConnection,
        group: str,
        topics: Sequence[str],
        pattern: str,
        session: float,
        rebalance: float,
    ) -> None:
        self._connection = connection
        self._session = session
        self._member = pb.JoinGroupRequest.Member(
            group=group,
            topics=topics,
            pattern=pattern,
            session_ms=to_ms(session),
            rebalance_ms=to_ms(rebalance),
            client="kontiki-python",
        )
        self._changed = connection.runtime.condition()
        # The offset at which each partition was assigned. Includes revoked, unreleased ones.
        self._owned: dict[Partition, int | None] = {}
        self._assigned: set[Partition] = set()
        self._pages: list[pb.JoinGroupResponse.Assigned] = []
        # Counts the times that the member has lost all its partitions.
        self._incarnation = self._joined_as = 0
        self._version = 0
        self._calls = 0
        self._commit_id = 0
        self._committed: pb.JoinGroupResponse.Committed | None = None
        self._heard_at = self._opened_at = time.monotonic()
        self._error: KontikiError | None = None
        self._leaving = Flag(connection.runtime)
        self._stream = Stream(
            connection,
            "Groups/Join",
            self._join_request,
            pb.JoinGroupResponse,
            senders=self._changed,
        )
        self._join_reader = connection.runtime.spawn(self._read(), "kontiki-group")
        connection.runtime.spawn(self._beat(), "kontiki-heartbeat")

    def version(self) -> int:
        """Returns a number that changes with the assignment, or raises the member's error."""
        with self._changed:
            self._raise_error()
            self._expire()
            return self._version

    def is_at(self, version: int) -> bool:
        """Whether `version` would return this number. It takes no lock, and raises nothing."""
        is_alive = self._error is None and time.monotonic() - self._heard_at <= self._session
        return is_alive and self._version == version

    async def wait(self, version: int, timeout: float) -> None:
        with self._changed:
            await self._changed.until(lambda: self._version != version or self._error, timeout)

    def assignment(self) -> tuple[int, dict[Partition, int | None]]:
        """Returns the incarnation, and the offset at which each partition was assigned."""
        with self._changed:
            return self._incarnation, {key: self._owned[key] for key in sorted(self._assigned)}

    def release(self, in_use: Iterable[Partition]) -> None:
        """Releases the revoked partitions that the application no longer uses."""
        with self._changed:
            revoked = self._owned.keys() - self._assigned - set(in_use)
            for key in revoked:
                del self._owned[key]
            if revoked:
                self._stream.send(pb.JoinGroupRequest(released=_encode(revoked)))

    async def commit_starts(self, incarnation: int, starts: Mapping[Partition, int]) -> None:
        """Commits in those partitions that came without an offset, even if they are revoked."""
        with self._changed:
            missing = [(key, at) for key, at in starts.items() if self._owned.get(key, 0) is None]
        for first in range(0, len(missing), _OFFSETS_PER_COMMIT):
            await self.commit(incarnation, dict(missing[first : first + _OFFSETS_PER_COMMIT]), {})

    async def stored(self, keys: Iterable[Partition]) -> Stored:
        """Reads the offsets that other clients can change, which a member's are not."""
        return {}

    async def commit(
        self, incarnation: int, offsets: Mapping[Partition, int], expected: Stored
    ) -> None:
        """Commits offsets, and repeats that on a new call if the open one fails."""
        commit = [pb.GroupOffset(topic=t, partition=p, offset=o) for (t, p), o in offsets.items()]
        deadline = time.monotonic() + self._connection.timeout
        failures = 0
        while errors := await self._try_commit(incarnation, commit, deadline):
            for error in errors:
                is_transient = error.is_retryable or error.code == _codes.GROUP_EPOCH_STALE
                if not is_transient or time.monotonic() >= deadline:
                    raise error
            await self._connection.runtime.sleep(backoff(failures, errors[0]))
            failures += 1

    async def leave(self) -> None:
        """Leaves the group, so that the partitions are reassigned at once."""
        with self._changed:
            self._leaving.set()
            self._stream.send(pb.JoinGroupRequest(leave=True))
        try:
            await self._join_reader(_LEAVE_SECONDS)
        finally:
            self._stream.close()

    async def _try_commit(
        self, incarnation: int, commit: list[pb.GroupOffset], deadline: float
    ) -> list[KontikiError]:
        def has_news() -> bool:
            is_current = (self._calls, self._incarnation) == (sent_on, incarnation)
            return self._committed is not None or self._error is not None or not is_current

        with self._changed:
            self._commit_id += 1
            self._committed, sent_on = None, -1
            while self._committed is None:
                self._raise_error()
                if self._incarnation != incarnation:
                    message = "the member has lost its partitions: their records are read again"
                    raise ConflictError(message, _codes.GROUP_NOT_ASSIGNED)
                if sent_on != self._calls:
                    sent_on = self._calls
                    self._stream.send(pb.JoinGroupRequest(commit=commit, commit_id=self._commit_id))
                if not await self._changed.until(has_news, deadline - time.monotonic()):
                    raise UnknownOutcomeError("no node confirmed the commit within the timeout")
            return [from_proto(failure.error) for failure in self._committed.failures]

    def _raise_error(self) -> None:
        if (error := self._error) is not None:
            if error.is_retryable:
                self._error = None
            raise error

    def _join_request(self) -> pb.JoinGroupRequest:
        with self._changed:
            self._calls += 1
            self._joined_as = self._incarnation
            self._opened_at = time.monotonic()
            self._pages.clear()
            self._changed.notify_all()
            request = pb.JoinGroupRequest(member=self._member, leave=self._leaving.is_set())
            request.member.owned.extend(_encode(self._owned))
            return request

    async def _read(self) -> None:
        while not self._leaving.is_set():
            try:
                while (response := await self._stream.read()) is not None:
                    self._handle(response)
            except KontikiError as error:
                with self._changed:
                    if error.code in _REJOIN_CODES:
                        self._lose(str(error))
                    elif error.code != _codes.GROUP_EPOCH_STALE:
                        self._error = error
                        self._changed.notify_all()
                        if not error.is_retryable:
                            self._leaving.set()
            await self._leaving.wait(0.1)

    def _handle(self, response: pb.JoinGroupResponse) -> None:
        with self._changed:
            if self._joined_as != self._incarnation:
                return  # The response was in flight when the session expired.
            self._heard_at = time.monotonic()
            if self._error is not None and self._error.is_retryable:
                self._error = None
            if response.HasField("committed") and response.committed.commit_id == self._commit_id:
                self._committed = response.committed
            self._pages.extend(response.assignment.partitions)
            if response.HasField("assignment") and not response.assignment.more:
                self._member.member_id = response.assignment.member_id
                self._member.epoch = response.assignment.epoch
                self._assigned = {(page.topic, page.partition) for page in self._pages}
                for page in self._pages:
                    offset = page.offset if page.HasField("offset") else None
                    self._owned.setdefault((page.topic, page.partition), offset)
                self._pages.clear()
                self._version += 1
            self._changed.notify_all()

    async def _beat(self) -> None:
        while not await self._leaving.wait(self._session / 4):
            with self._changed:
                self._expire()
                silence = time.monotonic() - max(self._heard_at, self._opened_at)
            if silence > self._session * 2 / 3:
                self._stream.reopen()
            else:
                self._stream.send(pb.JoinGroupRequest())

    def _expire(self) -> None:
        if self._owned and time.monotonic() - self._heard_at > self._session:
            self._lose("no node responded within the session timeout")
            self._stream.reopen()

    def _lose(self, reason: str) -> None:
        """Gives up all partitions, because other members may own them by now."""
        if self._owned:
            logger.warning("lost the partitions of group %r: %s", self._member.group, reason)
        self._member.epoch = 0
        self._owned.clear()
        self._assigned.clear()
        self._incarnation += 1
        self._version += 1
        self._changed.notify_all()


class FixedAssignment:
    """Replaces `Membership` if the application chooses the partitions. It only stores offsets."""

    def __init__(self, connection: BaseConnection, group: str) -> None:
        self._connection = connection
        self._group = group
        self._offsets: dict[Partition, int | None] = {}

    async def assign(self, keys: Iterable[Partition]) -> Stored:
        self._offsets = dict(await self.stored(keys))
        return self._offsets

    def version(self) -> int:
        return 1

    def is_at(self, version: int) -> bool:
        return version == 1

    async def wait(self, version: int, timeout: float) -> None:
        await self._connection.runtime.sleep(timeout)

    def assignment(self) -> tuple[int, dict[Partition, int | None]]:
        return 0, self._offsets

    def release(self, in_use: Iterable[Partition]) -> None:
        pass

    async def commit_starts(self, incarnation: int, starts: Mapping[Partition, int]) -> None:
        pass

    async def stored(self, keys: Iterable[Partition]) -> Stored:
        numbers: dict[str, set[int]] = {}
        for topic, number in keys:
            numbers.setdefault(topic, set()).add(number)
        calls, offsets = AsyncTransactionCalls(self._connection), {}
        for topic in numbers:
            found = await calls.committed_offsets(self._group, topic, numbers[topic])
            offsets.update({(topic, number): offset for number, offset in found.items()})
        return offsets

    async def commit(
        self, incarnation: int, offsets: Mapping[Partition, int], expected: Stored
    ) -> None:
        """Commits offsets, unless one that is in `expected` has changed."""
        unit = AsyncUnit(self._connection)
        for key, offset in offsets.items():
            if key in expected:
                unit.commit_offset(self._group, *key, offset, expected=expected[key])
            # All conditions are checked, and a partition's last entry is stored. A conditional one
            # would be a checkpoint, with which the group never expires.
            unit.commit_offset(self._group, *key, offset, expected="any")
        await unit.commit()

    async def leave(self) -> None:
        pass


async def has_offsets(connection: BaseConnection, group: str, topics: Sequence[str]) -> bool:
    """Whether a group has committed in any partition. It probably reads `topics`."""
    if topics:
        # This decides most restarts. Unlike a description, it waits for no partition's leader.
        first = _encode([(topics[0], 0)])
        response = await connection.call_async(
            "Transactions/FetchOffsets",
            transactions_pb2.FetchStableOffsetsRequest(group=group, partitions=first),
            transactions_pb2.FetchStableOffsetsResponse,
            idempotent=True,
        )
        if response.positions[0].HasField("offset"):
            return True
    return any(it.committed_ms for it in await describe_partitions(connection, group))


async def describe_partitions(connection: BaseConnection, group: str) -> list[pb.GroupLag]:
    """Returns the partitions in which a group has offsets, or to which its members subscribe."""
    request = pb.DescribeGroupRequest(group=group)
    found: list[pb.GroupLag] = []
    while True:
        try:
            page = await connection.call_async(
                "Groups/DescribeGroup", request, pb.DescribeGroupResponse, idempotent=True
            )
        except NotFoundError:
            return found
        found += page.offsets
        if not (page.more and page.offsets):
            return found
        request.after.topic, request.after.partition = found[-1].topic, found[-1].partition


def _encode(partitions: Iterable[Partition]) -> list[pb.TopicPartition]:
    return [pb.TopicPartition(topic=topic, partition=number) for topic, number in partitions]
