"""Sends commands and queries as requests to the queues of their handlers."""

import contextlib
import threading
import time
import typing
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from queue import Empty, SimpleQueue
from typing import Any, Generic, TypeVar

from kontiki import _codes
from kontiki._connection import after_unknown, backoff
from kontiki.client import Client
from kontiki.cqrs import _json, _round_trip, _wire
from kontiki.cqrs.errors import RejectedError, UnknownTypeError
from kontiki.errors import InvalidError, KontikiError, RequestFailedError, UnknownOutcomeError
from kontiki.messages import Reply

R = TypeVar("R")

# The longest time for which a node waits for a reply.
_REQUEST_SECONDS_MAX = 300.0
_FIRST_REPEAT_SECONDS = 0.2


@dataclass(frozen=True)
class Receipt:
    """The reply to an accepted command.

    Attributes:
        version: The aggregate's version after the command.
        position: The position of its event at that version, for `after` in reads of a model.
    """

    version: int = 0
    position: int = 0


class Query(Generic[R]):
    """The base of a query's dataclass, which names the type of the result: `Query[list[Order]]`."""


class _Bus:
    def __init__(
        self, client: Client, queue: str, *, timeout: float = 60, attempt_timeout: float = 10
    ) -> None:
        """Repeats a request without a reply after `attempt_timeout`, for `timeout` seconds."""
        self._client = client
        self._queue = queue
        self._timeout = timeout
        self._attempt_timeout = attempt_timeout

    def _request(self, value: object, headers: dict[str, str], group: str) -> bytes:
        body, headers = _round_trip.encode(value), {_wire.TYPE: type(value).__name__, **headers}
        deadline, failures, was_unknown = time.monotonic() + self._timeout, 0, False
        last_failure, pause = b"", _FIRST_REPEAT_SECONDS

        def request(limit: float) -> Reply:
            timeout = min(limit, max(deadline - time.monotonic(), 0.1))
            return self._client.request(
                self._queue, body, headers=headers, group=group, timeout=timeout
            )

        while True:
            try:
                reply = self._attempt(request, deadline)
            except RequestFailedError as error:
                is_unknown = str(error).startswith(_wire.UNKNOWN_TYPE)
                raise (UnknownTypeError if is_unknown else RejectedError)(str(error)) from None
            except KontikiError as error:
                delay = backoff(failures, error)
                if not error.is_retryable or time.monotonic() + delay >= deadline:
                    if error.code == _codes.NO_REPLY or (error.is_retryable and last_failure):
                        raise self._timed_out(value, last_failure) from None
                    raise after_unknown(error) if was_unknown else error from None
                was_unknown |= error.outcome_unknown
            else:
                if (failure := reply.header(_wire.FAILURE)) is None:
                    return reply.body
                # The last repeat comes shortly before the deadline, with time for its reply.
                remaining = deadline - time.monotonic() - min(1.0, self._timeout / 4)
                if remaining <= 0:
                    raise self._timed_out(value, failure)
                delay = min(pause, self._attempt_timeout, remaining)
                last_failure, pause, was_unknown = failure, delay * 2, True
            failures += 1
            self._client.connection.closed.wait(delay)

    def _attempt(self, request: Callable[[float], Reply], deadline: float) -> Reply:
        return request(self._attempt_timeout)

    def _timed_out(self, value: object, failure: bytes) -> UnknownOutcomeError:
        advice = "check that the queue has consumers, or increase the bus's timeout"
        if failure:
            advice = (
                f"its handler last raised {failure.decode(errors='replace')}; if that is a "
                "rejection, name it in the handler's reject_on"
            )
        return UnknownOutcomeError(
            f"no reply to {type(value).__name__} in queue {self._queue!r} within "
            f"{self._timeout:g} s, but it may have been processed: {advice}",
            _codes.NO_REPLY,
        )


class CommandBus(_Bus):
    """Sends commands to a standard or FIFO queue that `CommandHandlers` serve. Thread-safe."""

    def send(self, command: object, *, command_id: str | None = None) -> Receipt:
        """Sends a command, a dataclass whose first field is the id of its aggregate.

        Returns once it is committed, or raises `RejectedError`. All attempts have the same
        `command_id`, so the command takes effect once. Choose the id yourself to be able to repeat
        the call after an error with `outcome_unknown`.
        """
        if command_id == "":
            raise InvalidError("command_id is empty: give an id, or None to generate one")
        headers = {_wire.COMMAND_ID: command_id or str(uuid.uuid4()), _wire.REPORT_FAILURES: "true"}
        reply = self._request(command, headers, _wire.group(_wire.first_field(command)))
        return _json.decode(reply, Receipt, "reply")


class QueryBus(_Bus):
    """Sends queries to a standard queue that `QueryHandlers` serve. Thread-safe."""

    def send(self, query: Query[R]) -> R:
        """Returns the result of a query, or raises `RejectedError` with the handler's error."""
        result: R = _json.decode(self._request(query, {}, ""), result_kind(query), "reply")
        return result

    def _attempt(self, request: Callable[[float], Reply], deadline: float) -> Reply:
        """Keeps waiting for a request while repeating it, at doubling intervals.

        Unlike a command's, a query's result is not stored, so no repeat would be any faster.
        """
        outcomes: SimpleQueue[Reply | Exception] = SimpleQueue()

        def ask() -> None:
            try:
                outcomes.put(request(_REQUEST_SECONDS_MAX))
            except Exception as error:
                outcomes.put(error)

        interval = max(self._attempt_timeout, _FIRST_REPEAT_SECONDS)
        while True:
            threading.Thread(target=ask, name="kontiki-query", daemon=True).start()
            is_last = time.monotonic() + interval >= deadline
            with contextlib.suppress(Empty):
                outcome = outcomes.get(timeout=None if is_last else interval)
                if isinstance(outcome, Exception):
                    raise outcome
                return outcome
            interval *= 2


def result_kind(query: object) -> Any:  # noqa: ANN401
    """Returns the `R` of a `Query[R]`, or else `Any`."""
    bases = getattr(query, "__orig_bases__", ())
    return next((typing.get_args(it)[0] for it in bases if typing.get_origin(it) is Query), Any)
