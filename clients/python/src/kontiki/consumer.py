"""Members of a consumer group, synchronous and for asyncio."""

import asyncio
import math
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator

from kontiki import _callbacks
from kontiki._blocking import run
from kontiki._connection import AsyncConnection, BaseConnection
from kontiki._fetcher import Start as Start
from kontiki._polling import BaseConsumer, ConsumerOptions, Processed
from kontiki._runtime import TaskLock, Work, close_after
from kontiki.errors import ClosedError
from kontiki.messages import Record

_CALLBACK = "a rebalance callback"


class Consumer(BaseConsumer):
    """Reads the partitions that its group assigns to it. Create it with `Client.consumer`.

    Delivery is at least once. Each poll returns the next records, and the group resumes after those
    that `commit` has covered.
    """

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        super().__init__(connection, options)
        for callback in filter(None, (options.on_assign, options.on_revoke, options.on_lost)):
            _callbacks.check(callback, _CALLBACK)
        self._lock = threading.RLock()
        self._committing = threading.RLock()
        run(self._open())

    def __enter__(self) -> "Consumer":
        return self

    def __exit__(self, *_: object) -> None:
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
            return self._poll_buffer(max_records) or run(self._poll_nodes(timeout, max_records))

    def commit(self, processed: Processed | None = None) -> None:
        """Stores the group's offsets. Any thread may call it, also during a poll.

        Args:
            processed: One or several records, each of which also stands for all earlier ones of
                its partition. Or a mapping of (topic, partition) to the next offset to read, which
                can also move the group back. Default: all records returned so far.

        Raises:
            ConflictError: A partition is no longer assigned, so its records are read again.
            InvalidError: Without `explicit_commit`, the records of the last poll must be named
                with asyncio, and in a callback of `close`.
        """
        run(self._start_commit(processed))

    def close(self) -> None:
        """Leaves the group. Records without a commit are read again."""
        if not self._owner.is_current:
            return  # The membership and the offsets are those of the parent process.
        self.stop()
        with self._lock:
            run(self._close())

    def _before_poll(self) -> None:
        self._last_poll.count()

    def _before_commit_of_all(self) -> None:
        if not self._is_open:
            self._last_poll.check_counted()  # An exception may be the reason for closing.
        self._last_poll.count()

    async def _in_turn(self, commit: Callable[[], Work[None]]) -> None:
        with self._committing:
            await commit()

    async def _complete(self, result: object) -> None:
        _callbacks.completed(result, _CALLBACK)


class AsyncConsumer(BaseConsumer):
    """`Consumer` for asyncio. It joins with `async with`, or else with the first poll.

    Without `explicit_commit`, a poll repeats the records of the last one that have no commit,
    unless their `async for` has continued.
    """

    _connection: AsyncConnection

    def __init__(self, connection: BaseConnection, options: ConsumerOptions) -> None:
        super().__init__(connection, options)
        for callback in (options.on_assign, options.on_revoke, options.on_lost):
            _callbacks.check_async(callback, _CALLBACK)
        self._lock = TaskLock()
        self._committing = asyncio.Lock()

    async def __aenter__(self) -> "AsyncConsumer":
        self._check_usable()
        await self._lock.run(self._open)
        return self

    async def __aexit__(self, _: object, error: object, __: object) -> None:
        await close_after(error, self.close(), "consumer")

    def __aiter__(self) -> AsyncIterator[Record]:
        """Yields records until `stop` or `close` is called."""
        return _Iteration(self)

    def poll(self, timeout: float | None = None, *, max_records: int = 500) -> Work[list[Record]]:
        """A coroutine like `Consumer.poll`. A cancelled poll has taken no records."""
        return self._read(timeout, max_records)

    def commit(self, processed: Processed | None = None) -> Work[None]:
        """A coroutine like `Consumer.commit`. Any task may call it, also during a poll."""
        return self._start_commit(processed)

    async def close(self) -> None:
        """Leaves the group. Records without a commit are read again."""
        if self._owner.is_current:
            self.stop()
            await self._lock.run(self._close)

    def _before_poll(self) -> None:
        self._last_poll.repeat()

    def _before_commit_of_all(self) -> None:
        # The caller may be in a loop over the records, be cancelled, or not be their task.
        self._last_poll.check_counted()

    async def _read(self, timeout: float | None, max_records: int) -> list[Record]:
        async def read() -> list[Record]:
            self._check_usable()
            await self._open()
            remaining = deadline - time.monotonic()
            buffered = self._poll_buffer(max_records)
            return buffered or await self._poll_nodes(remaining, max_records)

        self._connection.check_loop()
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        if not (records := await self._lock.run(read)):
            await asyncio.sleep(0)  # Without partitions, a loop of `poll(0)` would never suspend.
        return records

    async def _in_turn(self, commit: Callable[[], Work[None]]) -> None:
        async with self._committing:
            await commit()

    async def _complete(self, result: object) -> None:
        await _callbacks.awaited(result, _CALLBACK)


class _Iteration(AsyncIterator[Record]):
    """One loop over a consumer. Unlike a generator, it continues after a cancelled step."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self._consumer = consumer
        self._last: Record | None = None

    async def __anext__(self) -> Record:
        consumer = self._consumer
        with consumer._fetcher.lock:
            consumer._last_poll.count_only(self._last)
        while not consumer.stopped:
            try:
                records = await consumer.poll(max_records=1)
            except ClosedError:
                if consumer._is_closed:
                    break
                raise
            if records:
                self._last = records[0]
                return self._last
        raise StopAsyncIteration
