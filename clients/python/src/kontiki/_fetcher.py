"""The positions of a consumer in its partitions, and the records that it has fetched ahead."""

import functools
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime
from typing import Literal

from kontiki._connection import BaseConnection, logger
from kontiki._membership import Partition
from kontiki.conversion import Metadata
from kontiki.errors import InvalidError, NotFoundError, OffsetOutOfRangeError, from_proto
from kontiki.events import to_epoch_ms
from kontiki.messages import Record, decode_record
from kontiki.v1 import log_pb2 as pb

Start = Literal["earliest", "latest"]
Target = int | Start | datetime
# A record, and the offset to commit after it.
Fetched = tuple[Record, int]

_PARTITIONS_PER_REQUEST = 1024


class Fetcher:
    """Fetches for one poll at a time.

    `seek` and `set_paused` must not wait for a poll, which may last forever. They only note the
    request, and `apply_requests` carries it out before records are returned. Nor does a commit wait
    for a poll, so it reads the offsets under `lock`.

    Args:
        topics: The topics whose deletion is an error. Others have only matched a pattern.
    """

    def __init__(
        self,
        connection: BaseConnection,
        group: str,
        topics: Collection[str],
        metadata: Metadata,
    ) -> None:
        self._connection = connection
        self.group = group
        self._topics = topics
        self._metadata = metadata
        # The next offset to fetch in each partition; None until it is looked up.
        self._positions: dict[Partition, int | None] = {}
        self.buffer: deque[Fetched] = deque()
        # Guards the remaining fields.
        self.lock = threading.RLock()
        # The offsets that a commit without an argument stores.
        self.processed: dict[Partition, int] = {}
        # The group's offsets, if they are known and the position has not moved since.
        self._committed: dict[Partition, int] = {}
        # The offsets that were last read from the group, or sent to it, even without a response.
        self._latest: dict[Partition, int] = {}
        # The positions to which the consumer has moved, and to which a commit may follow it back.
        self._rewinds: dict[Partition, int] = {}
        # The offset of the last record that the application has got.
        self.returned: dict[Partition, int] = {}
        # The ends at the group's first start with "latest". Other partitions start at "earliest".
        self.first_starts: dict[Partition, int] = {}
        # The offsets that `start="latest"` has meant, until their partitions have a commit.
        self.starts: dict[Partition, int] = {}
        self.has_new_starts = False
        self.assigned: frozenset[Partition] = frozenset()
        self.paused: frozenset[Partition] = frozenset()
        self._seeks: dict[Partition, Target] = {}
        self.has_requests = False

    async def start_at_ends(self, keys: Iterable[Partition]) -> None:
        self.first_starts = await self._look_up(dict.fromkeys(keys, "latest"))

    def seek(self, key: Partition, target: Target) -> None:
        if isinstance(target, datetime):
            to_epoch_ms(target)
        elif target not in ("earliest", "latest") and not (
            isinstance(target, int) and 0 <= target < 2**63
        ):
            raise InvalidError(
                f'cannot seek to {target!r}: expected an offset, "earliest", "latest" or a datetime'
            )
        with self.lock:
            self._check_assigned([key])
            self._seeks[key] = target
            self.has_requests = True

    def set_paused(self, keys: Iterable[Partition] | None, is_paused: bool) -> None:
        with self.lock:
            chosen = self.assigned if keys is None else frozenset(keys)
            self._check_assigned(chosen)
            self.paused = self.paused | chosen if is_paused else self.paused - chosen
            self.has_requests = True

    async def apply_requests(self) -> None:
        while self.has_requests:
            with self.lock:
                seeks = dict(self._seeks)
            offsets = await self._look_up(seeks)
            with self.lock:
                self._discard(seeks)
                self._move(offsets)
                self._rewinds |= offsets
                self.rewind([it for it in self.buffer if _key(it) in self.paused])
                self._seeks = {k: to for k, to in self._seeks.items() if seeks.get(k) != to}
                self.has_requests = bool(self._seeks)

    def targets(self) -> dict[Partition, Target]:
        """Returns what a commit without an argument stores."""
        with self.lock:
            return {**self.processed, **self._seeks}

    async def resolve(self, targets: Mapping[Partition, Target]) -> dict[Partition, int]:
        """Returns the offsets of targets. A pending seek then continues at the same offset."""
        offsets = await self._look_up(targets)
        with self.lock:
            self._seeks |= {k: at for k, at in offsets.items() if self._seeks.get(k) == targets[k]}
        return offsets

    def changes(self, offsets: Mapping[Partition, int]) -> dict[Partition, int]:
        """Selects the offsets that are still to be stored."""
        with self.lock:
            return {
                key: at
                for key, at in offsets.items()
                if key in self.assigned and at != self._committed.get(key)
            }

    def advances(self, offsets: Mapping[Partition, int]) -> dict[Partition, int]:
        """Like `changes`, but moves the group back only where the consumer has moved."""
        with self.lock:
            return self.changes(
                {
                    key: at if self._follows_move(key, at) else max(at, self._latest.get(key, 0))
                    for key, at in offsets.items()
                }
            )

    def _follows_move(self, key: Partition, at: int) -> bool:
        """Whether this is the target of a seek, or an offset that was reached since a move."""
        is_reached = key in self._rewinds and self._rewinds[key] <= at <= self.processed[key]
        return is_reached or self._seeks.get(key) == at

    def observe(self, stored: Mapping[Partition, int | None]) -> None:
        """Notes the group's current offsets. A start must not replace another client's commit."""
        with self.lock:
            for key, at in stored.items():
                known = self._latest.pop(key, None)
                self._committed.pop(key, None)
                if at is not None:
                    self._committed[key] = self._latest[key] = at
                    if at != known or at >= self.starts.get(key, 0):
                        self.starts.pop(key, None)

    def begin_commit(self, offsets: Mapping[Partition, int]) -> None:
        with self.lock:
            for key, at in offsets.items():
                self._committed.pop(key, None)  # Unknown if the commit fails.
                self._latest[key] = at
                if at <= self.processed.get(key, at):
                    self._rewinds.pop(key, None)

    def end_commit(self, offsets: Mapping[Partition, int]) -> None:
        with self.lock:
            for key in self.assigned.intersection(offsets):
                self._committed[key] = offsets[key]
                self.starts.pop(key, None)

    def report_uncommitted(self, keys: Iterable[Partition]) -> None:
        """Logs the records that the next owner of these partitions gets again."""
        with self.lock:
            repeated = [k for k in keys if self.returned.get(k, -1) >= self._committed.get(k, 0)]
        if repeated:
            text = (
                "group %r will repeat uncommitted records of %d partitions, such as %r, "
                "unless a unit of work has committed them"
            )
            logger.warning(text, self.group, len(repeated), min(repeated))

    def assign(self, offsets: Mapping[Partition, int | None]) -> None:
        """Sets the partitions. Those that it already has keep their state."""
        with self.lock:
            removed, added = self.assigned - offsets.keys(), offsets.keys() - self.assigned
            self.report_uncommitted(removed)
            self._discard(removed)
            self._forget(removed)
            for key in removed.intersection(self._latest):
                self.first_starts.pop(key, None)  # The topic may be created again.
            self.assigned = frozenset(offsets)
            self.paused &= self.assigned
            self._positions = {key: self._positions.get(key, offsets[key]) for key in offsets}
            self._latest = {key: at for key, at in self._latest.items() if key in offsets}
            self.observe({key: offsets[key] for key in added})
            self._seeks = {key: to for key, to in self._seeks.items() if key in offsets}

    def rewind(self, records: list[Fetched]) -> None:
        """Fetches these records again, and all later ones of their partitions."""
        first = {_key(it): it[0].offset for it in reversed(records)}
        self._discard(first)
        self._positions.update(first)

    async def fetch(self, wait: float, give_up: Callable[[], bool]) -> bool:
        """Fills the empty buffer. Returns False if it could not wait for records."""
        keys = [key for key in self._positions if key not in self.paused][:_PARTITIONS_PER_REQUEST]
        if not keys:
            return False
        unknown = [key for key in keys if self._positions[key] is None]
        starts = await self._look_up({k: self.first_starts.get(k, "earliest") for k in unknown})
        with self.lock:
            self._move(starts)
            for key, at in starts.items():
                if at < self._latest.get(key, 0):
                    self._rewinds[key] = at  # The group's offset is beyond the log.
                elif key in self.first_starts:
                    self.starts[key], self.has_new_starts = at, True
        request = pb.FetchRequest(max_wait_ms=int(wait * 1000))
        for topic, number in keys:
            offset = self._positions[topic, number] or 0
            request.partitions.add(topic=topic, partition=number, offset=offset)
        response = await self._connection.call_async(
            "Log/Fetch",
            request,
            pb.FetchResponse,
            idempotent=True,
            wait=wait,
            check=self._check,
            metadata=self._metadata,
            give_up=give_up,
        )
        for part in response.partitions:
            self._accept(part)
        # Responses are limited in size, so each partition takes its turn at the front.
        for key in keys if len(keys) == _PARTITIONS_PER_REQUEST else keys[:1]:
            self._positions[key] = self._positions.pop(key)
        errors = (
            (p.topic, from_proto(p.error)) for p in response.partitions if p.HasField("error")
        )
        return bool(self.buffer) or not any(self._is_unmatched(*it) for it in errors)

    def _check(self, response: pb.FetchResponse) -> None:
        # A partition that fails must not hold up the records of the others.
        has_records = any(part.records for part in response.partitions)
        for part in response.partitions:
            if part.HasField("error"):
                error = from_proto(part.error)
                if not (
                    isinstance(error, OffsetOutOfRangeError)
                    or self._is_unmatched(part.topic, error)
                    or (error.is_retryable and has_records)
                ):
                    raise error

    def _is_unmatched(self, topic: str, error: Exception) -> bool:
        """Whether a topic of the pattern was deleted, so that the group will revoke it."""
        return type(error) is NotFoundError and topic not in self._topics

    def _accept(self, part: pb.FetchedPartition) -> None:
        key = (part.topic, part.partition)
        if not part.HasField("error"):
            if records := [decode_record(*key, record) for record in part.records]:
                self.buffer.extend((record, record.offset + 1) for record in records[:-1])
                # Markers and aborted records can follow the last record.
                self.buffer.append((records[-1], part.next_offset))
            elif part.next_offset != self._positions[key]:
                self.processed[key] = part.next_offset  # Only markers or aborted records.
            self._positions[key] = part.next_offset
        elif isinstance(error := from_proto(part.error), OffsetOutOfRangeError):
            logger.warning("continuing at the earliest offset of %r: %s", key, error)
            self.first_starts.pop(key, None)
            self._positions[key] = None

    async def _look_up(self, targets: Mapping[Partition, Target]) -> dict[Partition, int]:
        offsets, queries = {}, []
        for key, target in targets.items():
            query = functools.partial(pb.ListOffsetsRequest.Query, topic=key[0], partition=key[1])
            if isinstance(target, int):
                offsets[key] = target
            else:
                queries.append(query(earliest=True) if target == "earliest" else query(latest=True))
        offsets |= await self._list_offsets(queries)
        # After the end, which applies if no record is that new, so that none is skipped between.
        queries = [
            pb.ListOffsetsRequest.Query(topic=topic, partition=number, timestamp_ms=to_epoch_ms(to))
            for (topic, number), to in targets.items()
            if isinstance(to, datetime)
        ]
        return offsets | await self._list_offsets(queries)

    async def _list_offsets(
        self, queries: list[pb.ListOffsetsRequest.Query]
    ) -> dict[Partition, int]:
        def check(response: pb.ListOffsetsResponse) -> None:
            for query, result in zip(request.queries, response.results, strict=True):
                if result.HasField("error"):
                    if not self._is_unmatched(query.topic, error := from_proto(result.error)):
                        raise error

        offsets = {}
        for start in range(0, len(queries), _PARTITIONS_PER_REQUEST):
            request = pb.ListOffsetsRequest(
                queries=queries[start : start + _PARTITIONS_PER_REQUEST]
            )
            response = await self._connection.call_async(
                "Log/ListOffsets", request, pb.ListOffsetsResponse, idempotent=True, check=check
            )
            for query, result in zip(request.queries, response.results, strict=True):
                if result.found:
                    offsets[query.topic, query.partition] = result.offset
        return offsets

    def _move(self, offsets: Mapping[Partition, int]) -> None:
        self._forget(offsets)
        self._positions.update(offsets)
        # Committed too, so that the next owner does not start at a later "latest".
        self.processed.update(offsets)

    def _forget(self, keys: Collection[Partition]) -> None:
        for offsets in self.processed, self._committed, self._rewinds, self.returned, self.starts:
            for key in keys:
                offsets.pop(key, None)

    def _discard(self, keys: Collection[Partition]) -> None:
        if keys:
            self.buffer = deque(it for it in self.buffer if _key(it) not in keys)

    def _check_assigned(self, keys: Iterable[Partition]) -> None:
        for key in keys:
            if key not in self.assigned:
                raise InvalidError(
                    f"{key!r} is not a (topic, partition) of this consumer: use those of "
                    "`assignment` after a poll, or of on_assign"
                )


def _key(fetched: Fetched) -> Partition:
    return fetched[0].topic, fetched[0].partition
