"""The records of a consumer's last poll, until they count for a commit without an argument."""

from collections.abc import Mapping

from kontiki._connection import logger
from kontiki._fetcher import Fetched, Fetcher
from kontiki._membership import Partition
from kontiki.errors import InvalidError
from kontiki.messages import Record

_STEP = "call commit(record) after the work, and pass explicit_commit=True"


class LastPoll:
    """Callers hold the fetcher's lock.

    With `explicit_commit`, records count at once. Released programs with only `auto_commit=False`
    rely on their counting later, and would otherwise skip those whose work has failed.
    """

    def __init__(self, fetcher: Fetcher, explicit_commit: bool) -> None:
        self._fetcher = fetcher
        self._explicit_commit = explicit_commit
        self._pending: list[Fetched] = []

    def hand_out(self, taken: list[Fetched]) -> None:
        self._pending = taken
        if self._explicit_commit:
            self.count()

    def count(self) -> None:
        for record, next_offset in self._pending:
            self._fetcher.processed[record.topic, record.partition] = next_offset
        self._pending = []

    def count_only(self, record: Record | None) -> None:
        """Counts an iteration's record, unless another poll has followed it."""
        if self._pending and self._pending[0][0] is record:
            self.count()

    def count_named(self, offsets: Mapping[Partition, int], may_rewind: bool) -> None:
        if self._explicit_commit:
            return
        processed = self._fetcher.processed
        for key, offset in offsets.items():
            processed[key] = offset if may_rewind else max(offset, processed.get(key, 0))
        self._pending = [
            (it, next_offset)
            for it, next_offset in self._pending
            if it.offset >= offsets.get((it.topic, it.partition), 0)
        ]

    def repeat(self) -> None:
        if self._pending:
            text = "repeating %d records of group %r, because they have no commit: %s"
            logger.warning(text, len(self._pending), self._fetcher.group, _STEP)
            self._fetcher.rewind(self._pending)
            self._pending = []

    def check_counted(self) -> None:
        if self._pending:
            raise InvalidError(
                f"commit() of group {self._fetcher.group!r:.60} cannot know which records of the "
                f"last poll are processed: {_STEP}"
            )
