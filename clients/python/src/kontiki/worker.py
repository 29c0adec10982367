"""Processes the messages of a queue, in a pool of threads or in asyncio tasks."""

import asyncio
import threading
from concurrent.futures import Future, ThreadPoolExecutor

from kontiki import _blocking, _callbacks
from kontiki._connection import AsyncConnection, logger
from kontiki._dispatch import BaseWorker, Interrupted, Reject, Retry
from kontiki._runtime import CLEANUP_SECONDS, Tasks
from kontiki.messages import Message

__all__ = ["AsyncWorker", "Reject", "Retry", "Worker"]


class Worker(BaseWorker):
    """Calls a handler for each message of a queue. Create it with `Client.worker`.

    A message is acknowledged when the handler returns, unless the handler has settled it. Any
    exception but `Reject` releases it as failed, with the exception's class name as the error
    class. Leases are extended while handlers run. A FIFO group is processed in order.

    If the handler returns a `concurrent.futures.Future`, the worker waits for it. An awaitable or
    a generator has not run, so it fails the delivery.

    Call `run`, or use the worker in a `with` block to run it in the background.
    """

    _thread: threading.Thread | None = None
    _error: Exception | None = None

    def __enter__(self) -> "Worker":
        def run() -> None:
            try:
                self.run()
            except Exception as error:
                logger.error("the worker of queue %r has stopped: %s", self._queue, error)
                self._error = error

        self._thread = threading.Thread(target=run, name="kontiki-worker", daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        if self._thread is not None:
            self._thread.join()
        if self._error is not None:
            raise self._error

    def run(self) -> None:
        """Processes messages until `stop`, Ctrl-C or an error that is not retryable.

        In each case it first finishes the messages in progress. It outlasts any outage, during
        which stopping can take as long as the client's timeout.
        """
        with (
            self._extending_leases(),
            ThreadPoolExecutor(self._concurrency, "kontiki-handler") as pool,
        ):
            try:
                _blocking.run(self._dispatch(lambda work: pool.submit(_blocking.run, work)))
            finally:
                self.stop()

    def _prepare(self) -> None:
        _callbacks.check(self._handler, "the handler")
        _blocking.run(self._describe())

    async def _call_handler(self, message: Message) -> object:
        result = self._handler(message)
        while isinstance(result, Future) and not message.settled:
            result = result.result()
        return _callbacks.completed(result, "the handler")


class AsyncWorker(BaseWorker):
    """`Worker` for asyncio, which awaits each handler in a task. Await `run`, or use `async with`.

    Cancelling either one cancels the handlers and releases their messages, even if a handler
    catches the cancellation and returns.
    """

    _connection: AsyncConnection

    async def __aenter__(self) -> "AsyncWorker":
        def report(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (error := task.exception()) is not None:
                logger.error("the worker of queue %r has stopped: %s", self._queue, error)

        self._background = await self._start()
        self._background.add_done_callback(report)
        return self

    async def __aexit__(self, _: object, error: object, __: object) -> None:
        self.stop()
        if isinstance(error, asyncio.CancelledError):
            await self._cancel(self._background)
        else:
            await self._wait(self._background)

    async def run(self) -> None:
        """Processes messages until `stop` or an error that is not retryable; see `Worker.run`."""
        await self._wait(await self._start())

    def _prepare(self) -> None:
        _callbacks.check_async(self._handler, "the handler")
        self._handlers = Tasks()
        self._interrupted: set[asyncio.Task[object]] = set()

    async def _start(self) -> asyncio.Task[None]:
        await self._describe()
        # In its own task, so that a cancellation does not lose the response to a receive.
        return self._connection.runtime.start(self._run(), "kontiki-worker")

    async def _run(self) -> None:
        sequences = Tasks()
        with self._extending_leases():
            try:
                await self._dispatch(lambda work: sequences.start(work, "kontiki-messages"))
                await sequences.join()
            except Exception:
                self.stop()
                await sequences.join()
                raise
            finally:
                self._is_aborted = True
                sequences.cancel()

    async def _wait(self, running: asyncio.Task[None]) -> None:
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            await self._cancel(running)
            raise

    async def _cancel(self, running: asyncio.Task[None]) -> None:
        self.stop()
        self._interrupted |= self._handlers.cancel()
        try:
            await self._handlers.join()
            await asyncio.wait([running], timeout=CLEANUP_SECONDS)
        finally:
            running.cancel()  # The leases of unreleased messages expire.

    async def _call_handler(self, message: Message) -> object:
        async def call() -> object:
            return await _callbacks.awaited(self._handler(message), "the handler")

        task = self._handlers.start(call(), "kontiki-handler")
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            self._is_aborted = True
            self.stop()
            task.cancel()
            raise
        if task in self._interrupted:
            raise Interrupted
        return task.result()
