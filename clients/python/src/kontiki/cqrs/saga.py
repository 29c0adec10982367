"""Sagas. Each step is one unit of work, which acknowledges an input, appends to the saga's stream
at the expected version, and sends commands and timeouts."""

import contextlib
import uuid
from abc import abstractmethod
from collections.abc import Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Generic, TypeVar

from kontiki import _callbacks
from kontiki._connection import logger
from kontiki.cqrs import _round_trip, _wire
from kontiki.cqrs._service import Service
from kontiki.cqrs.aggregate import Aggregate, Repository, retry_conflicts
from kontiki.errors import InvalidError, StreamTombstonedError
from kontiki.messages import Message, OutgoingMessage
from kontiki.worker import Reject

_SAGA_ID = "saga-id"
_TIMEOUT = "saga-timeout"
_CORRELATION_ID_BYTES_MAX = 256


@dataclass(frozen=True)
class CommandReply:
    """The reply to a command from `Saga.send`, by the name of its class. `error` is a rejection.

    Only the first reply to a command takes effect. A dead-lettered command has none, so set a
    timeout as well.
    """

    command: str
    error: str | None = None
    body: bytes = b""


@dataclass(frozen=True)
class Timeout:
    """The delay from `Saga.set_timeout` has elapsed."""

    name: str


@dataclass
class Saga(Aggregate):
    """A process that spans several aggregates or services, and whose state is an aggregate.

    A subclass also lists the classes of its `inputs`, such as events from a feed, and implements
    `react`. If a reply and a timeout arrive together, one step commits and the other is decided
    again in the new state, where it should do nothing. Compensation is a step like any other.
    """

    inputs: ClassVar[Sequence[type]]

    # Each message with its queue; None stands for the queue of timeouts.
    _outbox: list[tuple[str | None, OutgoingMessage]] = field(
        default_factory=list, init=False, repr=False, compare=False, metadata={"internal": True}
    )

    @classmethod
    def id_for(cls, input: Any, key: str) -> str:  # noqa: ANN401
        """Returns the id of the saga that one of the `inputs` is for: by default, its first field.

        `key` is the key of its message; for an event from a feed, the stream. A message is
        rejected if its id depends on bytes of the key that are not UTF-8.
        """
        return _wire.first_field(input)

    @abstractmethod
    def react(self, input: Any) -> None:  # noqa: ANN401
        """Decides the step for one of the `inputs`, a `CommandReply` or a `Timeout`.

        A step that sends anything must also `record` an event, because only the append detects a
        concurrent step. After a conflict it is decided again, so it must have no other effects. An
        exception discards the step, and releases the input as failed.
        """

    def send(self, queue: str, command: object) -> None:
        """Sends a command when the step commits. Its reply arrives as a `CommandReply`."""
        name, command_id = type(command).__name__, str(uuid.uuid4())
        correlation_id = f"{name}:{command_id}:{self.id}"
        if len(correlation_id.encode()) > _CORRELATION_ID_BYTES_MAX:
            raise InvalidError(
                f"correlation id {correlation_id!r} exceeds {_CORRELATION_ID_BYTES_MAX} bytes: "
                "use a shorter saga id"
            )
        headers = {
            _wire.TYPE: name,
            _wire.COMMAND_ID: command_id,
            "correlation-id": correlation_id,
        }
        body, group = _round_trip.encode(command), _wire.group(self.id)
        self._outbox.append((queue, OutgoingMessage(body, headers=headers, group=group)))

    def set_timeout(self, name: str, delay: float) -> None:
        """Schedules a `Timeout`. It cannot be cancelled: ignore it once it is obsolete."""
        headers = {_SAGA_ID: self.id, _TIMEOUT: name}
        self._outbox.append((None, OutgoingMessage(b"", headers=headers, delay=delay)))


S = TypeVar("S", bound=Saga)


class SagaRunner(Service, Generic[S]):
    """Runs the sagas of one class. Call `run`, or use `with`. Any number of runners may run.

    Args:
        inbox: A standard queue for replies, which may also receive inputs.
        timeouts: A standard queue for the delayed messages. Only this class of saga may use the
            two queues.
        queues: Further queues of inputs, which may be FIFO.
        concurrency: Number of messages that are processed at once, for each queue.
    """

    def __init__(
        self,
        repository: Repository[S],
        *,
        inbox: str,
        timeouts: str,
        queues: Sequence[str] = (),
        concurrency: int = 1,
    ) -> None:
        _callbacks.check(repository.kind.react, "react")
        self._repository = repository
        self._inbox = inbox
        self._timeouts = timeouts
        self._workers = [
            repository.client.worker(queue, self.handle, concurrency=concurrency)
            for queue in dict.fromkeys([inbox, timeouts, *queues])
        ]

    def run(self) -> None:
        """Processes inputs until `stop`, or until a worker raises an error; see `Worker.run`."""
        with ThreadPoolExecutor(len(self._workers), "kontiki-saga") as pool:
            try:
                running = [pool.submit(worker.run) for worker in self._workers]
                wait(running, return_when=FIRST_COMPLETED)
            finally:
                self.stop()
        for worker in running:
            worker.result()

    def stop(self) -> None:
        """Makes `run` return, without waiting. Safe in any thread."""
        for worker in self._workers:
            worker.stop()

    def handle(self, message: Message) -> None:
        """Takes the step for one message, as a worker's handler. An invalid one is rejected.

        One with an unknown `type` header fails instead, so that it stays for a newer runner.
        """
        with _rejecting(message):
            id, input, key = self._decode(message)
        retry_conflicts(lambda: self._step(id, input, key, message))

    def _decode(self, message: Message) -> tuple[str, object, str | None]:
        """Returns the saga's id, the input and, for a reply, the key that its repeats share."""
        saga_id, timeout = message.header(_SAGA_ID), _wire.text(message, _TIMEOUT)
        if saga_id is not None and timeout is not None:
            return _wire.utf8(_SAGA_ID, saga_id), Timeout(timeout), None
        correlation_id = _wire.text(message, "kontiki.correlation-id") or ""
        if correlation_id.count(":") >= 2 and not _wire.expects_reply(message):
            command, command_id, id = correlation_id.split(":", 2)
            error = _wire.text(message, "kontiki.reply-error")
            return (
                id,
                CommandReply(command, error, message.body),
                f"reply:{message.queue}:{command_id}",
            )
        kind = self._repository.kind
        input = _wire.decode(message, kind.inputs)
        return _id_from_key(kind, input, message.key or b""), input, None

    def _step(self, id: str, input: object, key: str | None, message: Message) -> None:
        with _rejecting(message):
            if key and (stored := self._repository.client.describe_key(key)) and stored.committed:
                return
            saga = self._repository.load(id)
        _callbacks.call(saga.react, "react", input)
        if not saga._unsaved:
            if saga._outbox:
                raise InvalidError(f"a step of {saga.stream!r} sends without recording an event")
            # The key of an ignored reply is stored too, or its repeat could act on a later state.
            if not key:
                return
        unit = self._repository.client.unit().acknowledge(message)
        if key:
            unit.key(key)
        for queue, outgoing in saga._outbox:
            if queue is not None:
                headers = {**dict(outgoing.headers), _wire.REPLY_TO: f"queue:{self._inbox}"}
                outgoing = replace(outgoing, headers=headers)
            unit.send(self._timeouts if queue is None else queue, outgoing)
        with _rejecting(message):
            self._repository.commit(saga, unit)


def _id_from_key(kind: type[Saga], input: object, key: bytes) -> str:
    """Returns the id of an input's saga. It must not depend on bytes that are not UTF-8, or
    different keys could select one saga. A saga that ignores its keys accepts any."""
    text = key.decode(errors="replace")
    id = _callbacks.completed(kind.id_for(input, text), "id_for")
    # The id depends on the invalid bytes if it changes with their replacement.
    if text.encode() != key and id != kind.id_for(input, text.replace("\ufffd", "?")):
        raise InvalidError(f"key is not UTF-8: {key!r}")
    return id


@contextlib.contextmanager
def _rejecting(message: Message) -> Iterator[None]:
    """Rejects the input after an error that every delivery would get."""
    try:
        yield
    except (InvalidError, StreamTombstonedError) as error:
        if error.outcome_unknown:
            raise
        logger.warning("rejecting %s of %r: %s", message.id, message.queue, error)
        raise Reject(str(error)) from None
