"""The hooks with which a consumer tracks its returned records, as `explicit_commit` uses them."""

from collections.abc import Mapping

from kontiki._fetcher import Fetched, Fetcher
from kontiki._membership import Partition
from kontiki.messages import Record


class Progress:
    """Polls advance, and only `commit` says what is processed. `_inference` has the other mode."""

    def __init__(self, fetcher: Fetcher) -> None:
        self._fetcher = fetcher

    def hand_out(self, taken: list[Fetched]) -> list[Record]:
        """Returns the result of a poll."""
        for record, next_offset in taken:
            self._fetcher.processed[record.topic, record.partition] = next_offset
        return [record for record, _ in taken]

    def on_enter(self) -> None:
        """A synchronous block begins."""

    def on_exit(self, has_failed: bool) -> None:
        """A synchronous block ends."""

    def on_call(self) -> object:
        """A task calls for records, which another one may fetch. Returns the `caller`."""
        return None

    def on_poll(self, caller: object = None) -> None:
        """A poll begins."""

    def on_continue(self, result: list[Record] | None) -> None:
        """An `async for` continues after the record of this result."""

    def on_stop(self) -> None:
        """`stop` is called."""

    def on_commit(self) -> None:
        """`commit` is called without an argument."""

    def on_commit_of(self, offsets: Mapping[Partition, int], may_rewind: bool) -> None:
        """`commit` is called with an argument."""

    def on_close(self) -> None:
        """The consumer is about to give up its partitions."""
