"""The expected contents of a topic, as docs/reference/topics.md defines them.

Compaction and retention run in the background, so the model tracks what they may have
removed by now, and separately what they must remove eventually.
"""

import time
from dataclasses import dataclass, field

from settings import HOUR, Settings
from values import Payload

# An upper bound for the difference between the clocks of two shards.
CLOCK_DIFFERENCE_S = 0.1
# A record with an old timestamp stays this long after its append.
RECENT_S = 300
# An upper bound for the duration of one operation, during which the model stands still.
OPERATION_S_MAX = 120


@dataclass(frozen=True)
class Shared:
    """A delivery to a share group, and the member's acknowledgement."""

    count: int
    outcome: str
    # An acknowledgement can take effect although its member gets an error.
    is_confirmed: bool


@dataclass
class Record:
    offset: int
    payload: Payload
    # None if the node assigns it.
    timestamp_ms: int | None = None
    # Older than the shortest `retention_ms` that is drawn.
    is_old: bool = False
    # The producer whose open transaction has written it.
    transaction: str | None = None
    is_aborted: bool = False
    may_be_removed: bool = False
    # The bounds of its append time, by the clock of the test.
    earliest_s: float = 0
    latest_s: float = 0
    # Its last delivery to the share group.
    shared: Shared | None = None

    def precedes(self, other: "Record") -> bool:
        return self.latest_s + CLOCK_DIFFERENCE_S < other.earliest_s

    def may_expire(self) -> bool:
        """Whether a retention of an hour can delete it before the next operation ends."""
        return self.is_old and time.monotonic() + OPERATION_S_MAX > self.earliest_s + RECENT_S

    def must_expire(self) -> bool:
        return self.is_old and time.monotonic() > self.latest_s + RECENT_S


@dataclass
class Partition:
    records: list[Record] = field(default_factory=list)
    end: int = 0
    # The bounds of the log start offset.
    start_min: int = 0
    start_max: int = 0
    # The first offset of the last write, which has one batch or more.
    last_write: int = 0
    committed: int | None = None
    # The producer whose open transaction commits an offset, and that offset.
    pending: tuple[str, int] | None = None

    @property
    def stable_end(self) -> int:
        return next((it.offset for it in self.records if it.transaction), self.end)

    def visible(self, uncommitted: bool = False) -> list[Record]:
        kept = [it for it in self.records if it.offset >= self.start_min]
        if uncommitted:
            return kept
        end = self.stable_end
        return [it for it in kept if it.offset < end and not it.is_aborted]

    def is_certain(self, record: Record) -> bool:
        return not record.may_be_removed and record.offset >= self.start_max

    def newest(self) -> dict[bytes, Record]:
        return {it.payload.key: it for it in self.visible() if it.payload.key}

    def obsolete(self) -> list[Record]:
        """Returns the records that compaction removes, apart from tombstones."""
        newest, end = self.newest(), self.stable_end
        return [
            it
            for it in self.records
            if it.offset < end
            and (it.is_aborted or newest.get(it.payload.key or b"", it) is not it)
        ]

    def end_transaction(self, producer: str, commit: bool) -> None:
        if self.pending and self.pending[0] == producer:
            self.committed = self.pending[1] if commit else self.committed
            self.pending = None
        written = [it for it in self.records if it.transaction == producer]
        for record in written:
            record.transaction, record.is_aborted = None, not commit
        if written:
            self.end += 1  # The marker.


@dataclass
class Topic:
    name: str
    settings: Settings
    partitions: list[Partition]
    # The end of the previous operation, by the clock of the test.
    settled_s: float = 0
    # Whether the share group has read it.
    is_shared: bool = False

    def has_policy(self, policy: str) -> bool:
        return policy in self.settings["cleanup_policy"].split(",")

    @property
    def spares_recent(self) -> bool:
        lag_max = self.settings["compaction_lag_ms_max"]
        return self.settings["compaction_spares_recent"] == "true" and lag_max != "100"

    @property
    def compacts(self) -> bool:
        return (
            self.has_policy("compact")
            and self.settings["compaction_lag_ms_min"] == "0"
            and not self.spares_recent
        )

    @property
    def must_compact(self) -> bool:
        return self.compacts and (
            self.settings["compaction_lag_ms_max"] == "100"
            or self.settings["dirty_ratio_min"] == "0"
        )

    def append(self, number: int, record: Record) -> None:
        partition = self.partitions[number]
        record.earliest_s, record.latest_s = self.settled_s, time.monotonic()
        partition.records.append(record)
        partition.end += 1

    def start_due(self, partition: Partition) -> int:
        """Returns the log start offset that retention must reach."""
        due = partition.start_min
        if self.has_policy("delete") and self.settings["retention_ms"] == HOUR:
            old = {it.offset for it in partition.records if it.must_expire()}
            while due in old:
                due += 1
        if self.has_policy("delete") and self.settings["retention_bytes"] == "1":
            due = max(due, partition.last_write)
        return min(due, partition.stable_end)

    def allow_cleanup(self) -> None:
        """Notes what the current settings allow the nodes to remove from now on."""
        self.settled_s = time.monotonic()
        for partition in self.partitions:
            if self.compacts:
                for record in partition.obsolete():
                    record.may_be_removed = True
            if self.compacts and self.settings["delete_retention_ms"] == "0":
                for record in partition.newest().values():
                    is_last = record.offset == partition.stable_end - 1
                    if record.payload.value is None and not is_last:
                        record.may_be_removed = True
            bound = min(self.retention_bound(partition), partition.stable_end)
            partition.start_max = max(partition.start_max, bound)

    def retention_bound(self, partition: Partition) -> int:
        bound = 0
        if self.has_policy("delete") and self.settings["retention_ms"] == HOUR:
            kept = filter(partition.is_certain, partition.records)
            bound = next((it.offset for it in kept if not it.may_expire()), partition.end)
        if self.has_policy("delete") and self.settings["retention_bytes"] == "1":
            bound = max(bound, partition.end - 1)
        return bound


def is_valid(settings: Settings) -> bool:
    lag_max = int(settings["compaction_lag_ms_max"])
    if 0 <= lag_max < int(settings["compaction_lag_ms_min"]):
        return False
    return settings["lookups"] == "false" or "compact" in settings["cleanup_policy"]
