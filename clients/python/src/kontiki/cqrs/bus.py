"""Sends commands and queries as requests to the queues of their handlers."""

import time
import typing
import uuid
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from kontiki._connection import after_unknown, backoff
from kontiki.client import Client
from kontiki.cqrs import _json, _round_trip, _wire
from kontiki.cqrs.errors import RejectedError, UnknownTypeError
from kontiki.errors import InvalidError, KontikiError, RequestFailedError

R = TypeVar("R")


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
        while True:
            timeout = min(self._attempt_timeout, max(deadline - time.monotonic(), 0.1))
            try:
                return self._client.request(
                    self._queue, body, headers=headers, group=group, timeout=timeout
                ).body
            except RequestFailedError as error:
                is_unknown = str(error).startswith(_wire.UNKNOWN_TYPE)
                raise (UnknownTypeError if is_unknown else RejectedError)(str(error)) from None
            except KontikiError as error:
                delay = backoff(failures, error)
                if not error.is_retryable or time.monotonic() + delay >= deadline:
                    raise after_unknown(error) if was_unknown else error from None
                was_unknown |= error.outcome_unknown
            failures += 1
            self._client.connection.closed.wait(delay)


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
        headers = {_wire.COMMAND_ID: command_id or str(uuid.uuid4())}
        reply = self._request(command, headers, _wire.group(_wire.first_field(command)))
        return _json.decode(reply, Receipt, "reply")


class QueryBus(_Bus):
    """Sends queries to a standard queue that `QueryHandlers` serve. Thread-safe."""

    def send(self, query: Query[R]) -> R:
        """Returns the result of a query, or raises `RejectedError` with the handler's error."""
        result: R = _json.decode(self._request(query, {}, ""), result_kind(query), "reply")
        return result


def result_kind(query: object) -> Any:  # noqa: ANN401
    """Returns the `R` of a `Query[R]`, or else `Any`."""
    bases = getattr(query, "__orig_bases__", ())
    return next((typing.get_args(it)[0] for it in bases if typing.get_origin(it) is Query), Any)
