"""Processes the messages of a queue in a pool of threads."""

import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

from kontiki import _callbacks
from kontiki._connection import Connection, logger
from kontiki._queues import QueueCalls
from kontiki.admin import AdminCalls
from kontiki.conversion import Conversion
from kontiki.errors import InvalidError, KontikiError, NotFoundError, from_proto
from kontiki.messages import Data, Message, Reply, to_bytes, to_ms
from kontiki.v1 import queue_pb2 as pb

# Also the longest time for which an idle worker delays `stop`.
_RECEIVE_SECONDS = 0.5
_MESSAGES_PER_CALL = 1000


class Reject(Exception):
    """Raised by a handler to move its message to the dead-letter queue, or else drop it."""


class Retry(Exception):
    """Raised by a handler to fail its delivery, with a `delay` instead of the queue's backoff."""

    def __init__(self, reason: str = "", *, delay: float | None = None) -> None:
        super().__init__(reason)
        if delay is not None:
            to_ms(delay)
        self.delay = delay


class Worker:
    """Calls a handler for each message of a queue. Create it with `Client.worker`.

    A message is acknowledged when the handler returns, unless the handler has settled it. Any
    exception but `Reject` releases it as failed, with the exception's class name as the error
    class. Leases are extended while handlers run. A FIFO group is processed in order.

    If the handler returns a `concurrent.futures.Future`, the worker waits for it. An awaitable or
    a generator has not run, so it fails the delivery.

    Call `run`, or use the worker in a `with` block to run it in the background.
    """

    def __init__(
        self,
        connection: Connection,
        queue: str,
        handler: Callable[[Message], object],
        concurrency: int,
        lease: float,
        convert: Conversion | None = None,
    ) -> None:
        if not 1 <= concurrency <= _MESSAGES_PER_CALL:
            raise InvalidError(f"concurrency is {concurrency}, expected 1 to {_MESSAGES_PER_CALL}")
        _callbacks.check(handler, "the handler")
        settings = AdminCalls(connection).describe_queue(queue).settings
        self._connection = connection
        self._calls = QueueCalls(connection)
        self._queue = queue
        self._handler = handler
        self._convert = convert
        self._concurrency = concurrency
        self._lease = (to_ms(lease) or int(settings["lease_ms"])) / 1000
        self._is_fifo = settings.get("fifo") == "true"
        self._changed = threading.Condition()
        self._held: dict[str, Message] = {}
        self._stopped = threading.Event()
        self._running = threading.Lock()
        self._thread: threading.Thread | None = None
        self._error: Exception | None = None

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
        if not self._running.acquire(blocking=False):
            raise InvalidError("a worker runs only once: create another one")
        finished = threading.Event()
        threading.Thread(
            target=self._extend, args=[finished], name="kontiki-leases", daemon=True
        ).start()
        try:
            with ThreadPoolExecutor(self._concurrency, "kontiki-handler") as pool:
                try:
                    self._dispatch(pool)
                finally:
                    self.stop()
        finally:
            finished.set()

    def stop(self) -> None:
        """Makes `run` return, without waiting. Safe in any thread, handler or signal handler."""
        self._stopped.set()

    def _dispatch(self, pool: ThreadPoolExecutor) -> None:
        consumer = f"python-{uuid.uuid4().hex}"
        while not self._stopped.is_set():
            with self._changed:
                free = self._concurrency - len(self._held)
                if not free:
                    self._changed.wait(_RECEIVE_SECONDS)
                    continue
            try:
                received = self._calls.receive(
                    self._queue,
                    max_messages=free,
                    wait=_RECEIVE_SECONDS,
                    lease=self._lease,
                    consumer=consumer,
                    convert=self._convert,
                )
            except KontikiError as error:
                if not error.is_retryable:
                    raise
                logger.warning("failed to receive from queue %r: %s", self._queue, error)
                time.sleep(_RECEIVE_SECONDS)
                continue
            sequences: dict[str, list[Message]] = {}
            with self._changed:
                for message in received:
                    self._held[message.receipt] = message
                    order = message.group if self._is_fifo else message.receipt
                    sequences.setdefault(order, []).append(message)
            for sequence in sequences.values():
                pool.submit(self._process, sequence)

    def _process(self, sequence: list[Message]) -> None:
        """Processes messages in order. After one that will be redelivered, the rest must wait."""
        may_start = True
        for message in sequence:
            try:
                if may_start and not self._stopped.is_set():
                    self._handle(message)
                else:
                    self._calls.release(message, unattempted=True)
            except KontikiError as error:
                logger.warning("failed to settle %s of %r: %s", message.id, self._queue, error)
            finally:
                may_start = message.settled in ("acknowledge", "reject")
                with self._changed:
                    del self._held[message.receipt]
                    self._changed.notify()

    def _handle(self, message: Message) -> None:
        try:
            result = self._handler(message)
            while isinstance(result, Future) and not message.settled:
                result = result.result()
            _callbacks.completed(result, "the handler")
        except Reject as reason:
            if not message.settled:
                self._calls.reject(message, str(reason))
        except BaseException as error:  # Even SystemExit would only end up in an unread future.
            if not isinstance(error, Retry):
                logger.exception("the handler failed on %s of %r", message.id, self._queue)
            if not message.settled:
                delay = error.delay if isinstance(error, Retry) else None
                kind = type(error).__name__
                self._calls.release(
                    message, delay=delay, error=f"{kind}: {error}", error_class=kind
                )
        else:
            if not message.settled:
                # Not `even_if_ended`: a unit whose response was lost may have released it.
                self._calls.acknowledge(message)

    def _extend(self, finished: threading.Event) -> None:
        while not finished.wait(self._lease / 3):
            with self._changed:
                receipts = [m.receipt for m in self._held.values() if not m.settled]
            if not receipts:
                continue
            request = pb.ExtendRequest(
                queue=self._queue, receipts=receipts, lease_ms=to_ms(self._lease)
            )
            try:
                self._connection.call(
                    "Queue/Extend", request, pb.SettleResponse, idempotent=True, check=_check
                )
            except KontikiError as error:
                logger.warning("failed to extend leases of queue %r: %s", self._queue, error)


def _check(response: pb.SettleResponse) -> None:
    # A lease that has ended is reported when its message is settled.
    for result in response.results:
        if result.HasField("error") and (error := from_proto(result.error)).is_retryable:
            raise error


def responder(
    calls: QueueCalls, handler: Callable[[Message], Data | Reply]
) -> Callable[[Message], None]:
    """Returns a worker's handler that replies with the result or exception of `handler`."""
    _callbacks.check(handler, "the handler")

    def respond(message: Message) -> None:
        reply, failure = Reply(b""), None
        try:
            result = _callbacks.completed(handler(message), "the handler")
            reply = result if isinstance(result, Reply) else Reply(to_bytes(result))
        except Retry:
            raise
        except Exception as error:
            if not isinstance(error, Reject):
                logger.exception("the handler failed on %s of %r", message.id, message.queue)
            failure = error
        text = None if failure is None else str(failure) or type(failure).__name__
        try:
            calls.reply(message, reply.body, headers=reply.headers, error=text)
        except (NotFoundError, InvalidError) as error:
            if isinstance(failure, _callbacks.NotRunError):
                raise failure from None  # Nobody has learned that the request was not processed.
            if isinstance(error, InvalidError):
                raise Reject(str(error)) from None
            # Otherwise, the caller is no longer waiting.
        if isinstance(failure, Reject):
            raise failure

    return respond
