"""Infers which records are processed, for consumers without `explicit_commit`.

Released programs depend on these rules. No rule fits every program, so do not add more: when in
doubt, they repeat a record and log that.
"""

import asyncio
import itertools
import sys
import traceback
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any, NamedTuple

from kontiki import _interrupts
from kontiki._connection import logger
from kontiki._fetcher import Fetched, Fetcher
from kontiki._membership import Partition
from kontiki._progress import Progress
from kontiki.messages import Record

_ADVICE = "pass explicit_commit=True, and call commit(record) after the work"
# A TaskGroup whose task fails leaves its parent's count of cancellations raised.
_HAS_FALSE_CANCELLATIONS = sys.version_info < (3, 13)


class _Records(list[Record]):
    """The result of a poll. It notes how many records the furthest loop over it has reached."""

    reached = 0
    # Whether a loop has run to its end, or slices have covered the list after a search.
    is_exhausted = False
    # For each running loop, the number of records that it has reached.
    loops: tuple[list[int], ...] = ()
    # The index of the first record whose processing may have been interrupted.
    interrupted_at: int | None = None
    # The tasks that have read from the list.
    users: frozenset[object] = frozenset()
    # Whether all loops were generator expressions, as in `any`, and the end of the slices since.
    _is_only_searched = True
    _sliced = 0

    def __iter__(self) -> Iterator[Record]:
        self.users |= {_current_task()}
        self._is_only_searched &= sys._getframe(1).f_code.co_name == "<genexpr>"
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

    def __getitem__(self, index: Any) -> Any:  # noqa: ANN401
        self.users |= {_current_task()}
        if isinstance(index, slice) and self.reached and self._is_only_searched:
            start, stop, step = index.indices(len(self))
            if (start, step) == (self._sliced, 1):
                self._sliced = stop
                self.is_exhausted |= stop == len(self)
        return super().__getitem__(index)


class _Inference(Progress):
    def __init__(self, fetcher: Fetcher) -> None:
        super().__init__(fetcher)
        # The records that the application has, but may not have processed.
        self._returned: list[Fetched] = []
        self._result = _Records()

    def hand_out(self, taken: list[Fetched]) -> list[Record]:
        self._result = _Records([record for record, _ in taken])
        self._returned = taken.copy()
        return self._result

    def on_commit_of(self, offsets: Mapping[Partition, int], may_rewind: bool) -> None:
        processed = self._fetcher.processed
        for key, offset in offsets.items():
            processed[key] = offset if may_rewind else max(offset, processed.get(key, 0))
        self._returned = [
            (it, next_offset)
            for it, next_offset in self._returned
            if it.offset >= offsets.get((it.topic, it.partition), 0)
        ]

    def on_close(self) -> None:
        self._returned = []  # A commit in `on_revoke` must not include them.

    def _mark_processed(self, count: int | None = None) -> None:
        for record, next_offset in self._returned[:count]:
            self._fetcher.processed[record.topic, record.partition] = next_offset
        del self._returned[:count]

    def _take_back(self, start: int, reason: str) -> None:
        """Treats the returned records from this index on as unread."""
        if records := self._returned[start:]:
            text = "repeating %d records of group %r, because %s: %s"
            logger.warning(text, len(records), self._fetcher.group, reason, _ADVICE)
            self._fetcher.rewind(records)
            del self._returned[start:]

    def _take_back_unreached(self) -> None:
        """Takes back a poll's result from the record at which a loop has left it.

        At the last record, that is usually a `break` after all work is done.
        """
        if not self._result.is_exhausted and 0 < self._result.reached < len(self._result):
            self._take_back(self._count_before(self._result.reached - 1), "a loop left them early")

    def _count_before(self, index: int) -> int:
        """The number of returned records that precede all of the poll's result from `index` on."""
        # The application may have sorted or shortened the list.
        rest = set(map(id, self._result.copy()[index:]))
        indexes = (i for i, (record, _) in enumerate(self._returned) if id(record) in rest)
        return next(indexes, len(self._returned))


class ThreadInference(_Inference):
    """Counts a record at the next poll, at `commit`, or at the normal end of the block.

    The last does not cover the rest of a poll's result that a loop has left early. Within the
    block, the records that Ctrl-C interrupts are returned again, unless `commit` is called.
    """

    def on_enter(self) -> None:
        _interrupts.add_listener(self._note_interrupt)

    def on_exit(self, has_failed: bool) -> None:
        _interrupts.remove_listener(self._note_interrupt)
        if not has_failed:
            self._take_back_interrupted()
            self._take_back_unreached()
            self._mark_processed()

    def on_poll(self, caller: object = None) -> None:
        self._take_back_interrupted()
        self._mark_processed()

    def on_commit(self) -> None:
        self._mark_processed()

    def _note_interrupt(self) -> None:
        if (result := self._result).interrupted_at is None:
            # Only the first loop over a result shows how far the work has come.
            is_in_loop = result.loops and result.reached and not result.is_exhausted
            result.interrupted_at = result.reached - 1 if is_in_loop else 0

    def _take_back_interrupted(self) -> None:
        if (index := self._result.interrupted_at) is not None:
            self._take_back(self._count_before(index) if index else 0, "a signal interrupted them")


class _Call(NamedTuple):
    task: asyncio.Task[object] | None
    serial: int


_serials = itertools.count()
# A task inherits this from the one that starts it, as `shield` and `wait_for` do.
_last_call: ContextVar[_Call | None] = ContextVar("kontiki_last_poll", default=None)


class TaskInference(_Inference):
    """Counts a record when its `async for` continues, or when its reader calls `commit`.

    A task that the reader has started since the poll acts for it, unless others may be working on
    the same result. Another poll or the end of the block does not count, because a cancellation
    may have been caught before it.
    """

    _call = _Call(None, 0)
    _cancellations = 0
    # The record that was last repeated because the count of cancellations had risen.
    _suspect: Record | None = None

    def on_call(self) -> object:
        _last_call.set(call := _Call(asyncio.current_task(), next(_serials)))
        return call

    def on_poll(self, caller: object = None) -> None:
        assert isinstance(caller, _Call)
        self._take_back(0, "their task did not finish them with commit()")
        self._call, self._cancellations = caller, _cancellations(caller.task)

    def on_continue(self, result: list[Record] | None) -> None:
        if result is not self._result:
            return
        if _HAS_FALSE_CANCELLATIONS and _cancellations(self._call.task) > self._cancellations:
            # Without evidence the record is repeated, but only once.
            record = self._result.copy()[0]
            if record == self._suspect or _has_failed_task_group():
                self._cancellations = _cancellations(self._call.task)
            self._suspect = record
        if not self._is_interrupted():
            self._mark_processed()

    def on_stop(self) -> None:
        self._note_cancellation()

    def on_commit(self) -> None:
        self._note_cancellation()
        if self._is_interrupted():
            self._report_omission("their task has failed or was cancelled")
        elif not self._acts_for_reader():
            self._report_omission("another task has read or used them")
        elif self._result.loops:
            self._mark_processed(self._count_before(min(count for (count,) in self._result.loops)))
        else:
            self._take_back_unreached()
            self._mark_processed()

    def _acts_for_reader(self) -> bool:
        (reader, serial), last = self._call, _last_call.get()
        result, task = self._result, _current_task()
        is_child = last is not None and last.task is reader and last.serial >= serial
        is_alone = len(result) == 1 or bool(result.loops) or result.users <= {task}
        return task is reader or (is_child and is_alone)

    def _report_omission(self, reason: str) -> None:
        if self._returned and not self._fetcher.changes(self._fetcher.processed):
            text = "a commit of group %r omits %d records, because %s: %s"
            logger.warning(text, self._fetcher.group, len(self._returned), reason, _ADVICE)

    def _note_cancellation(self) -> None:
        if _is_handling_cancellation() and self._acts_for_reader():
            self._result.interrupted_at = 0

    def _is_interrupted(self) -> bool:
        """Whether the task with the returned records has failed or been cancelled since."""
        if (reader := self._call.task) is None or not self._returned:
            return False
        if self._result.interrupted_at is not None:
            return True
        if reader.cancelled() or _cancellations(reader) > self._cancellations:
            return True
        if reader.done() and (error := reader.exception()) is not None:
            logger.warning("repeating the records of a task that has failed", exc_info=error)
            return True
        # Python 3.10 does not show whether a task has caught a cancellation.
        return reader.done() and not hasattr(reader, "cancelling")


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:  # No event loop runs in this thread.
        return None


def _has_failed_task_group() -> bool:
    """Whether a variable of a calling function holds a TaskGroup that has cancelled its parent."""
    frames = traceback.walk_stack(sys._getframe(1))
    values = (it for frame, _ in frames for it in frame.f_locals.values())
    groups = (it for it in values if type(it).__name__ == "TaskGroup")
    return any(getattr(it, "_parent_cancel_requested", False) for it in groups)


def _cancellations(task: asyncio.Task[object] | None) -> int:
    count: int = getattr(task, "cancelling", int)()
    return count


def _is_handling_cancellation() -> bool:
    """Also recognizes one that `asyncio.timeout` or `wait_for` has turned into a timeout."""
    error = sys.exc_info()[1]
    causes = (error, error.__cause__, error.__context__) if error else ()
    return any(isinstance(it, asyncio.CancelledError) for it in causes)
