"""Handlers for the workers of command queues and query queues."""

import contextlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from kontiki import _callbacks
from kontiki._connection import logger
from kontiki.client import Client
from kontiki.cqrs import _json, _round_trip, _wire
from kontiki.cqrs.aggregate import A, Repository, retry_conflicts
from kontiki.cqrs.bus import Receipt, result_kind
from kontiki.cqrs.errors import RejectedError
from kontiki.errors import InvalidError, KontikiError, NotFoundError, StreamTombstonedError
from kontiki.messages import Message
from kontiki.worker import Reject, Retry

T = TypeVar("T")
Exceptions = type[Exception] | Iterable[type[Exception]]


@dataclass(frozen=True)
class _Decision:
    """The result that is stored with a command's key. The position is known only afterwards."""

    stream: str = ""
    version: int = 0
    error: str | None = None

    def encode(self) -> bytes:
        if self.error is not None:
            return _json.encode({"error": self.error})
        return _json.encode({"stream": self.stream, "version": self.version})


class CommandHandlers(Generic[A]):
    """Executes the commands for one class of aggregate. Pass it to `Client.worker`.

    A command's events, acknowledgement and id are committed in one unit of work. For as long as
    the id is kept, by default 24 hours, a repeat gets the first reply, even if that was a
    rejection. A malformed command gets an error reply, or is dead-lettered if it expects none.
    One of an unknown type is released as failed, for a newer worker, unless its caller is waiting.

    A command with an id and a `queue:` reply address is acknowledged after its reply is stored
    instead, so the reply may be stored more than once.

    Args:
        reject_on: Exceptions, such as `ValueError`, with which all handlers reject a command, as
            with `RejectedError`. This package's own exceptions count only if named exactly.
    """

    def __init__(self, repository: Repository[A], *, reject_on: Exceptions = ()) -> None:
        self._reject_on = _exception_classes(reject_on)
        self._rejections: dict[type, tuple[type[Exception], ...]] = {}
        self._repository = repository
        self._client = repository.client
        self._handlers: dict[type, Callable[[A, Any], object]] = {}

    def register(
        self, kind: type[T], handler: Callable[[A, T], object], *, reject_on: Exceptions = ()
    ) -> None:
        """Calls `handler` for each command of a class, with the aggregate of its first field.

        The handler records events, or raises `RejectedError` or one of `reject_on`, which adds to
        the constructor's. After a conflict it is called again, so it must have no other effects.
        Any other exception releases the command as failed, and so does a result other than None.
        """
        _callbacks.check(handler, "the handler")
        self._rejections[kind] = self._reject_on + _exception_classes(reject_on)
        self._handlers[kind] = handler

    def __call__(self, message: Message) -> None:
        try:
            decision, position = self._decide(message)
        except (InvalidError, StreamTombstonedError, _wire.UnsupportedError) as error:
            is_kept = isinstance(error, _wire.UnsupportedError) and not _wire.has_caller(message)
            if is_kept or error.outcome_unknown:
                raise
            _refuse(self._client, message, str(error))
            return
        except Exception as error:
            self._report(message, error)
            raise
        try:
            self._respond(message, decision, position)
        except InvalidError as error:  # The reply address is malformed.
            raise Reject(str(error)) from None

    def _report(self, message: Message, error: Exception) -> None:
        """Tells a waiting bus why its command has failed, which the queue still retries."""
        # The bus repeats the command early, which would defeat these two.
        if message.header(_wire.REPORT_FAILURES) and not isinstance(error, Retry | Reject):
            text = _wire.reason(f"{type(error).__name__}: {error}")
            with contextlib.suppress(KontikiError):
                self._client.reply(message, headers={_wire.FAILURE: text})

    def _call_handler(self, aggregate: A, command: object) -> object:
        named = self._rejections[type(command)]
        try:
            return self._handlers[type(command)](aggregate, command)
        except named as error:
            # `InvalidError` is a `ValueError`, but no business rule, and rejections are final.
            is_own = isinstance(error, KontikiError | Retry | Reject | _callbacks.NotRunError)
            if is_own and type(error) not in named:
                raise
            raise RejectedError(str(error) or type(error).__name__) from error

    def _respond(self, message: Message, decision: _Decision, position: int) -> None:
        if not _wire.expects_reply(message):
            if decision.error is not None:
                logger.warning("rejected %s of %r: %s", message.id, message.queue, decision.error)
        elif decision.error is not None:
            _reply(self._client, message, error=decision.error)
        else:
            receipt = Receipt(decision.version, position or self._position_of(decision))
            _reply(self._client, message, _json.encode(receipt))

    def _decide(self, message: Message) -> tuple[_Decision, int]:
        """Returns the decision that counts, and the position of its last event, or else 0."""
        command_id = _wire.utf8(_wire.COMMAND_ID, message.header(_wire.COMMAND_ID))
        key = f"command:{message.queue}:{command_id}" if command_id else None
        return retry_conflicts(lambda: self._execute(message, key))

    def _execute(self, message: Message, key: str | None) -> tuple[_Decision, int]:
        if key and (stored := self._client.describe_key(key)) and stored.committed:
            return _json.decode(stored.result, _Decision, key), 0
        command = _wire.decode(message, self._handlers)
        aggregate = self._repository.load(_wire.first_field(command))
        try:
            _callbacks.call(self._call_handler, "the handler", aggregate, command)
            decision = _Decision(aggregate.stream, aggregate.version + len(aggregate._unsaved))
        except RejectedError as error:
            aggregate._unsaved.clear()
            decision = _Decision(error=_wire.reason(str(error)))
        except InvalidError as error:
            # The handler is at fault, for example for an event that cannot be stored.
            raise _wire.UnsupportedError(str(error)) from error
        unit = self._client.unit()
        # A waiting caller repeats a command whose reply is lost. For a reply queue, only the
        # redelivery does. The unit cannot send the reply, which has reserved headers.
        if not (key and _wire.reply_address(message).startswith("queue:")):
            unit.acknowledge(message)
        if key:
            unit.key(key, result=decision.encode())
        outcome = self._repository.commit(aggregate, unit)
        # Without a result, the duplicate is an earlier attempt of this very unit.
        if key and outcome.duplicate and outcome.result:
            return _json.decode(outcome.result, _Decision, key), 0
        return decision, outcome.appended.position if outcome.appended else 0

    def _position_of(self, decision: _Decision) -> int:
        if decision.version == 0:
            return 0
        store, revision = self._repository.store, decision.version - 1
        with contextlib.suppress(StreamTombstonedError):
            for event in store.read(decision.stream, start=revision, end=revision):
                return event.position
        # The event is deleted. A later position serves equally well to read one's own write.
        return store.describe_stream(decision.stream).position


class QueryHandlers:
    """Answers queries. Pass it to `Client.worker`."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._handlers: dict[type, Callable[[Any], object]] = {}

    def register(self, kind: type[T], handler: Callable[[T], object]) -> None:
        """Replies to each query of a class with the result of `handler`, or with its exception."""
        _callbacks.check(handler, "the handler")
        self._handlers[kind] = handler

    def __call__(self, message: Message) -> None:
        if not _wire.expects_reply(message):
            _refuse(self._client, message, "the query has no reply address: send it as a request")
        try:
            query = _wire.decode(message, self._handlers)
            result = _callbacks.completed(self._handlers[type(query)](query), "the handler")
            _reply(self._client, message, _round_trip.encode(result, result_kind(query)))
        except Retry:
            raise
        except Exception as error:
            if not isinstance(error, RejectedError | InvalidError | _wire.UnsupportedError):
                logger.exception("the handler failed on %s of %r", message.id, message.queue)
            _refuse(self._client, message, str(error) or type(error).__name__)


def _exception_classes(given: Exceptions) -> tuple[type[Exception], ...]:
    classes = tuple(given) if isinstance(given, Iterable) else (given,)
    if not all(isinstance(it, type) and issubclass(it, Exception) for it in classes):
        raise InvalidError(f"reject_on is {given!r}, expected classes such as ValueError")
    return classes


def _reply(client: Client, message: Message, body: bytes = b"", error: str | None = None) -> None:
    try:
        client.reply(message, body, error=error)
    except NotFoundError:
        # A caller may have stopped waiting, but a missing queue can still be created.
        if _wire.reply_address(message).startswith("queue:"):
            raise


def _refuse(client: Client, message: Message, reason: str) -> None:
    if not _wire.expects_reply(message):
        logger.warning("rejecting %s of %r: %s", message.id, message.queue, reason)
        raise Reject(reason)
    _reply(client, message, error=_wire.reason(reason))
