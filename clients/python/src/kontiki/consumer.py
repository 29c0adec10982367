"""Members of a consumer group, synchronous and for asyncio."""

import asyncio
import math
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator

from kontiki import _callbacks, _codes, _interrupts
from kontiki._blocking import run
from kontiki._connection import AsyncConnection, BaseConnection, logger
from kontiki._fetcher import Start as Start
from kontiki._polling import BaseConsumer, ConsumerOptions
from kontiki._runtime import TaskLock, Work, close_after
from kontiki.errors import ClosedError, ConflictError
from kontiki.messages import Record

_CALLBACK = "a rebalance callback"


class Consumer(BaseConsumer):
    """Reads the partitions that its group assigns to it. Create it with `Client.consumer`.

    Delivery is at least once. A record counts as processed when the application asks for more
    records, calls `commit`, or leaves the `with` block without an exception. The last does not
    cover the rest of a poll's result that a loop has left early. Within the block, the records
    that Ctrl-C interrupts are returned again, unless `commit` is called. Calls from several threads
    are serialized, but then one thread's poll marks the other's records as processed.
    """

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        super().__init__(connection, options)
        for callback in filter(None, (options.on_assign, options.on_revoke, options.on_lost)):
            _callbacks.check(callback, _CALLBACK)
        self._lock = threading.RLock()
        run(self._open())

    def __enter__(self) -> "Consumer":
        _interrupts.add_listener(self._note_interrupt)
        return self

    def __exit__(self, exception: object, *_: object) -> None:
        _interrupts.remove_listener(self._note_interrupt)
        if not self._owner.is_current:
            return
        with self._lock:
            if exception is None:
                self._take_back_interrupted()
                self._take_back_unreached()
                self._mark_processed()
            self.close()

    def __iter__(self) -> Iterator[Record]:
        """Yields records until `stop` or `close` is called."""
        while not self._stopped.is_set():
            if records := self.poll(max_records=1):
                yield records[0]

    def poll(self, timeout: float | None = None, *, max_records: int = 500) -> list[Record]:
        """Returns the next records, or none if the wait ends at `timeout` seconds or `stop`.

        While the cluster is unavailable, the call can last for the client's timeout.
        """
        self._owner.check()
        with self._lock:
            self._take_back_interrupted()
            return self._poll_buffer(max_records) or run(self._poll_nodes(timeout, max_records))

    def commit(self) -> None:
        """Commits all records returned so far. Raises `ConflictError` if a partition was lost."""
        self._owner.check()
        with self._lock:
            self._check_usable()
            self._mark_processed()
            run(self._commit())

    def close(self) -> None:
        """Commits the processed records if `auto_commit` is set, and leaves the group."""
        if not self._owner.is_current:
            return  # The membership and the offsets are those of the parent process.
        self.stop()
        with self._lock:
            run(self._close())

    def _note_interrupt(self) -> None:
        if (result := self._result).interrupted_at is None:
            # Only the first loop over a result shows how far the work has come.
            is_in_loop = result.loops and result.reached and not result.is_exhausted
            result.interrupted_at = result.reached - 1 if is_in_loop else 0

    async def _complete(self, result: object) -> None:
        _callbacks.completed(result, _CALLBACK)


class AsyncConsumer(BaseConsumer):
    """`Consumer` for asyncio. It joins with `async with`, or else with the first poll.

    One task reads at a time. A record counts as processed when that task calls `commit`, or when
    its `async for` continues. Another poll or the end of the block does not count, because a
    cancellation may have been caught before it. All other records are returned again.
    """

    _connection: AsyncConnection

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        super().__init__(connection, options)
        for callback in (options.on_assign, options.on_revoke, options.on_lost):
            _callbacks.check_async(callback, _CALLBACK)
        self._lock = TaskLock()
        # The task that has the returned records, and whether it got them from `async for`.
        self._reader: asyncio.Task[object] | None = None
        self._is_in_loop = False
        self._cancellations = 0

    async def __aenter__(self) -> "AsyncConsumer":
        self._check_usable()
        await self._lock.run(self._open)
        return self

    async def __aexit__(self, _: object, error: object, __: object) -> None:
        await close_after(error, self.close(), "consumer")

    def __aiter__(self) -> AsyncIterator[Record]:
        """Yields records until `stop`. The one at which a loop is left is returned again."""
        return _Iteration(self)

    def poll(self, timeout: float | None = None, *, max_records: int = 500) -> Work[list[Record]]:
        """A coroutine like `Consumer.poll`, but it repeats records until `commit` is called."""
        # Not `async`, because `wait_for` may run the coroutine in another task than the caller's.
        return self._read(asyncio.current_task(), timeout, max_records)

    def commit(self) -> Work[None]:
        """A coroutine that commits the records returned so far.

        It omits those that another task has read, that a loop over a poll's result has not
        reached, or whose processing was cancelled.
        """
        self._check_usable()
        self._note_cancellation()
        if self._reader is asyncio.current_task() and not self._is_interrupted():
            if self._result.loops:
                reached = min(count for (count,) in self._result.loops)
                self._mark_processed(self._count_before(reached))
            else:
                self._take_back_unreached()
                self._mark_processed()
        return self._commit_processed(self._incarnation)

    def stop(self) -> None:
        """Ends the iteration and any waiting poll. Safe in another thread or a signal handler."""
        self._note_cancellation()
        super().stop()

    async def close(self) -> None:
        """Commits the processed records if `auto_commit` is set, and leaves the group."""
        if self._owner.is_current:
            self.stop()
            await self._lock.run(self._close)

    async def _commit_processed(self, incarnation: int) -> None:
        self._commits_waiting += 1
        try:
            await self._lock.run(self._commit)
        finally:
            self._commits_waiting -= 1
        if incarnation != self._incarnation:
            message = "the member has lost its partitions: their records are read again"
            raise ConflictError(message, _codes.GROUP_NOT_ASSIGNED)

    async def _read(
        self, task: asyncio.Task[object] | None, timeout: float | None, max_records: int
    ) -> list[Record]:
        async def read() -> list[Record]:
            self._check_usable()
            await self._open()
            if self._returned and not self._is_in_loop:
                logger.warning(
                    "repeating %d uncommitted records of group %r: once they are processed, "
                    "await commit() in the task that polls",
                    len(self._returned),
                    self._options.group,
                )
            self._take_back()
            self._reader, self._cancellations, self._is_in_loop = task, _cancellations(task), False
            remaining = deadline - time.monotonic()
            return self._poll_buffer(max_records) or await self._poll_nodes(remaining, max_records)

        self._connection.check_loop()
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while not (records := await self._lock.run(read)):
            await asyncio.sleep(0)  # Without partitions, a loop of `poll(0)` would never suspend.
            if self.stopped or time.monotonic() >= deadline:
                break
        return records

    def _note_cancellation(self) -> None:
        if (reader := self._reader) is not None and _is_handling_cancellation():
            if reader is asyncio.current_task(reader.get_loop()):
                self._result.interrupted_at = 0

    def _is_interrupted(self) -> bool:
        """Whether the task with the returned records has failed or been cancelled since."""
        if (reader := self._reader) is None or not self._returned:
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

    async def _complete(self, result: object) -> None:
        await _callbacks.awaited(result, _CALLBACK)


class _Iteration(AsyncIterator[Record]):
    """One loop over a consumer. Unlike a generator, it continues after a cancelled step."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self._consumer = consumer
        self._last: list[Record] | None = None

    def __anext__(self) -> Work[Record]:
        return self._next(asyncio.current_task())

    async def _next(self, task: asyncio.Task[object] | None) -> Record:
        consumer = self._consumer
        if consumer._result is self._last and not consumer._is_interrupted():
            consumer._mark_processed()
        while not consumer._stopped.is_set():
            try:
                self._last = await consumer._read(task, None, 1)
            except ClosedError:
                if consumer._is_closed:
                    break
                raise
            if self._last:
                consumer._is_in_loop = True
                return self._last[0]
        raise StopAsyncIteration


def _cancellations(task: asyncio.Task[object] | None) -> int:
    count: int = getattr(task, "cancelling", int)()
    return count


def _is_handling_cancellation() -> bool:
    """Also recognizes one that `asyncio.timeout` or `wait_for` has turned into a timeout."""
    error = sys.exc_info()[1]
    causes = (error, error.__cause__, error.__context__) if error else ()
    return any(isinstance(it, asyncio.CancelledError) for it in causes)
