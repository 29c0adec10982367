"""The receiving, lease extension and settlement of both workers."""

import asyncio
import contextlib
import math
import threading
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any

from kontiki import _callbacks
from kontiki._acknowledger import Acknowledger
from kontiki._connection import BaseConnection, Connection, logger
from kontiki._queues import AsyncQueueCalls, receive_request
from kontiki._runtime import CLEANUP_SECONDS, Flag, Work
from kontiki.admin import AsyncAdminCalls
from kontiki.conversion import Conversion
from kontiki.errors import InvalidError, KontikiError, LeaseEndedError, NotFoundError, from_proto
from kontiki.messages import Message, Reply, to_bytes, to_ms
from kontiki.v1 import queue_pb2 as pb

# Also the longest time for which an idle worker delays `stop`.
_RECEIVE_SECONDS = 0.5
_MESSAGES_PER_CALL = 1000
_NAME_BYTES_MAX = 64
# `_limit_last_attempts` applies for this long, once in each interval.
_LIMIT_SECONDS = 3
_LIMIT_INTERVAL_SECONDS = 60
# A shutdown waits this long for the usual settlements, and then as long for `_abandon`.
SHUTDOWN_SECONDS = CLEANUP_SECONDS / 2


class Reject(Exception):
    """Raised by a handler to move its message to the dead-letter queue, or else to have it kept."""


class Retry(Exception):
    """Raised by a handler to fail its delivery, with a `delay` instead of the queue's backoff."""

    def __init__(self, reason: str = "", *, delay: float | None = None) -> None:
        super().__init__(reason)
        if delay is not None:
            to_ms(delay)
        self.delay = delay


class Interrupted(BaseException):
    """A handler was cancelled with its worker, which is no failure of the message."""


class BaseWorker(ABC):
    """Leases and settles messages. A subclass runs the handlers."""

    def __init__(
        self,
        connection: BaseConnection,
        queue: str,
        handler: Callable[[Message], object],
        concurrency: int,
        lease: float,
        convert: Conversion | None = None,
        replies: bool = False,
        name: str = "python",
    ) -> None:
        if not 1 <= concurrency <= _MESSAGES_PER_CALL:
            raise InvalidError(f"concurrency is {concurrency}, expected 1 to {_MESSAGES_PER_CALL}")
        if not 1 <= len(name.encode()) <= _NAME_BYTES_MAX:
            raise InvalidError(
                f"name has {len(name.encode())} bytes, expected 1 to {_NAME_BYTES_MAX}"
            )
        # Unique, because workers with the same id would all be a queue's single active consumer.
        self._consumer = f"{name}-{uuid.uuid4().hex}"
        self._connection = connection
        self._calls = AsyncQueueCalls(connection)
        self._acknowledger = Acknowledger(connection, queue, self._free_slots)
        self._queue = queue
        self._handler = handler
        self._convert = convert
        self._concurrency = concurrency
        self._replies = replies
        self._lease = to_ms(lease) / 1000
        self._is_fifo = False
        self._attempts_max = 0
        self._counts_failures = False
        self._limited_since = -math.inf
        # Whether the last receive was cut short by `_limit_last_attempts`.
        self._has_surplus = False
        self._changed = connection.runtime.condition()
        self._held: dict[str, Message] = {}
        # The receive whose messages, if any, are not yet in `_held`.
        self._receiving: pb.ReceiveAttemptRequest | None = None
        self._stopped = threading.Event()
        self._running = threading.Lock()
        self._is_aborted = False
        self._prepare()

    def stop(self) -> None:
        """Makes `run` return, without waiting. Safe in any thread, handler or signal handler."""
        self._stopped.set()

    @abstractmethod
    def _prepare(self) -> None:
        """Reports the mistakes that can be found when the worker is created."""

    @abstractmethod
    async def _call_handler(self, message: Message) -> object:
        """Returns the handler's result once all its work is done."""

    async def _describe(self) -> None:
        settings = (await AsyncAdminCalls(self._connection).describe_queue(self._queue)).settings
        self._lease = self._lease or int(settings["lease_ms"]) / 1000
        self._is_fifo = settings.get("fifo") == "true"
        self._attempts_max = int(settings["attempts_max"])
        self._counts_failures = settings.get("attempts_counted") == "failures"

    @contextlib.contextmanager
    def _extending_leases(
        self, connection: Connection, is_alive: Callable[[], bool] = lambda: True
    ) -> Iterator[None]:
        if not self._running.acquire(blocking=False):
            raise InvalidError("a worker runs only once: create another one")
        finished = Flag(connection.runtime)
        connection.runtime.spawn(self._extend(connection, finished, is_alive), "kontiki-leases")
        try:
            yield
        finally:
            finished.set()

    def _free(self) -> int:
        is_paused = self._has_surplus and self._is_limited() and self._holds_last()
        return 0 if is_paused else self._concurrency - len(self._held)

    def _is_limited(self) -> bool:
        return time.monotonic() - self._limited_since < _LIMIT_SECONDS

    def _holds_last(self) -> bool:
        return any(map(self._is_last, self._held.copy().values()))

    def _is_last(self, message: Message) -> bool:
        attempt = message.failures + 1 if self._counts_failures else message.deliveries
        return 1 < self._attempts_max <= attempt

    async def _limit_last_attempts(self, received: list[Message]) -> list[Message]:
        """Keeps one last attempt at most. A message that crashes the process uses up the attempts
        of all that are leased with it, so they would become dead letters together. Those whose
        handlers failed look the same and need the concurrency, so the limit is brief."""
        allowed = 0 if self._holds_last() else 1
        surplus = [at for at, it in enumerate(received) if self._is_last(it)][allowed:]
        if surplus and time.monotonic() - self._limited_since >= _LIMIT_INTERVAL_SECONDS:
            self._limited_since = time.monotonic()
        self._has_surplus = bool(surplus) and self._is_limited()
        end = surplus[0] if self._has_surplus else len(received)
        await self._release(received[end:])
        return received[:end]

    async def _dispatch(self, start: Callable[[Work[None]], object]) -> None:
        while not self._stopped.is_set():
            with self._changed:
                if not (free := self._free()):
                    await self._changed.until(self._free, _RECEIVE_SECONDS)
                    continue
            self._receiving = receive_request(
                self._queue, free, _RECEIVE_SECONDS, self._lease, self._consumer
            )
            try:
                received = await self._calls._receive(self._receiving, self._convert)
            except KontikiError as error:
                self._receiving = None
                if not error.is_retryable:
                    raise
                logger.warning("failed to receive from queue %r: %s", self._queue, error)
                await self._connection.runtime.sleep(_RECEIVE_SECONDS)
                continue
            received = await self._limit_last_attempts(received)
            sequences: dict[str, list[Message]] = {}
            with self._changed:
                for message in received:
                    self._held[message.receipt] = message
                    order = message.group if self._is_fifo else message.receipt
                    sequences.setdefault(order, []).append(message)
                self._receiving = None
            for sequence in sequences.values():
                start(self._process(sequence))

    async def _process(self, sequence: list[Message]) -> None:
        """Processes messages in order. After one that will be redelivered, the rest must wait."""
        may_start = True
        for message in sequence:
            try:
                if may_start and not self._stopped.is_set():
                    await self._handle(message)
                elif not message.settled:
                    await self._calls.release(message, unattempted=True)
            except KontikiError as error:
                # The work is committed, and the unit has probably ended the lease itself.
                is_duplicate = getattr(message, "_is_in_duplicate", False)
                if not (is_duplicate and isinstance(error, LeaseEndedError)):
                    logger.warning("failed to settle %s of %r: %s", message.id, self._queue, error)
            except asyncio.CancelledError:
                self._is_aborted = True
                self.stop()
                raise
            finally:
                may_start = message.settled in ("acknowledge", "reject")
                self._free_slots([message])

    def _free_slots(self, messages: list[Message]) -> None:
        """Frees slots in one step, so that one receive fills them all."""
        with self._changed:
            if not self._is_aborted:  # Otherwise they are left to `_abandon`.
                for message in messages:
                    self._held.pop(message.receipt, None)
            self._changed.notify_all()

    async def _abandon(self) -> None:
        """Releases all that is still leased. An expiry would use an attempt, maybe the last."""
        await self._abandon_receive()
        await self._release([it for it in self._held.copy().values() if not it.settled])

    async def _abandon_receive(self) -> None:
        """Repeats an interrupted receive, to release the messages of its lost response."""
        request, self._receiving = self._receiving, None
        if request is not None:
            request.receive.wait_ms = 0
            try:
                await self._release(await self._calls._receive(request, None, SHUTDOWN_SECONDS))
            except KontikiError as error:
                logger.warning("failed to end a receive from queue %r: %s", self._queue, error)

    async def _release(self, messages: list[Message]) -> None:
        if not messages:
            return
        receipts = [message.receipt for message in messages]
        try:
            await self._connection.call_async(
                "Queue/Release",
                pb.ReleaseRequest(queue=self._queue, receipts=receipts, unattempted=True),
                pb.SettleResponse,
                idempotent=True,
                timeout=SHUTDOWN_SECONDS,
                check=_check,
            )
            for message in messages:
                message.settled = message.settled or "release"
        except KontikiError as error:
            logger.warning("failed to release the messages of %r: %s", self._queue, error)

    async def _handle(self, message: Message) -> None:
        # Without a conversion, the error is only a header that the sender has forwarded.
        if self._convert is not None and (problem := message.convert_error) is not None:
            logger.warning("failed to convert %s of %r: %s", message.id, self._queue, problem)
            await self._calls.release(message, error=problem, error_class="conversion")
            return
        try:
            await (self._respond if self._replies else self._call_handler)(message)
        except Interrupted:
            if not message.settled:
                # Counted as an attempt, it could be the last one, which ends the retries.
                await self._calls.release(message, unattempted=True)
        except Reject as reason:
            if not message.settled:
                await self._calls.reject(message, str(reason))
        except BaseException as error:  # Even SystemExit would only end up in an unread future.
            if self._is_aborted:
                raise
            if not isinstance(error, Retry):
                logger.exception("the handler failed on %s of %r", message.id, self._queue)
            if not message.settled:
                delay = error.delay if isinstance(error, Retry) else None
                error = _original(error)
                kind = type(error).__name__
                await self._calls.release(
                    message, delay=delay, error=f"{kind}: {error}", error_class=kind
                )
        else:
            if not message.settled:
                await self._acknowledger.acknowledge(message)

    async def _respond(self, message: Message) -> None:
        """Replies with the result or exception of the handler."""
        reply, failure = Reply(b""), None
        try:
            result: Any = await self._call_handler(message)
            reply = result if isinstance(result, Reply) else Reply(to_bytes(result))
        except Retry:
            raise
        except Exception as error:
            if not isinstance(error, Reject):
                logger.exception("the handler failed on %s of %r", message.id, message.queue)
            failure = _original(error)
        text = None if failure is None else str(failure) or type(failure).__name__
        try:
            await self._calls.reply(message, reply.body, headers=reply.headers, error=text)
        except (NotFoundError, InvalidError) as error:
            if isinstance(failure, _callbacks.NotRunError):
                raise failure from None  # Nobody has learned that the request was not processed.
            if isinstance(error, InvalidError):
                raise Reject(str(error)) from None
            # Otherwise, the caller is no longer waiting.
        if isinstance(failure, Reject):
            raise failure

    async def _extend(
        self, connection: Connection, finished: Flag, is_alive: Callable[[], bool]
    ) -> None:
        while not await finished.wait(self._lease / 3):
            # Copied in one step, because tasks change it without a lock.
            receipts = [m.receipt for m in self._held.copy().values() if not m.settled]
            if not (receipts and is_alive()):
                continue
            request = pb.ExtendRequest(
                queue=self._queue, receipts=receipts, lease_ms=to_ms(self._lease)
            )
            try:
                await connection.call_async(
                    "Queue/Extend", request, pb.SettleResponse, idempotent=True, check=_check
                )
            except KontikiError as error:
                if not finished.is_set():
                    logger.warning("failed to extend leases of queue %r: %s", self._queue, error)


def _original(error: BaseException) -> BaseException:
    """Python replaces a handler's `StopIteration` when it leaves `_call_handler`."""
    is_replaced = isinstance(error, RuntimeError) and str(error) == "coroutine raised StopIteration"
    return error.__cause__ if is_replaced and error.__cause__ else error


def _check(response: pb.SettleResponse) -> None:
    # A lease that has ended is reported when its message is settled.
    for result in response.results:
        if result.HasField("error") and (error := from_proto(result.error)).is_retryable:
            raise error
