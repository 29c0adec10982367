"""Combines the acknowledgements of a worker, without a timer.

A caller that finds no call in flight sends at once. The others wait, and one of them then sends
for all, so there is no background task to stop. A second call in flight would halve the batches,
and gain little even on a slow link.
"""

import copy
import time
from collections.abc import Callable
from dataclasses import dataclass

from kontiki._connection import BaseConnection
from kontiki.errors import KontikiError, from_proto
from kontiki.messages import Message
from kontiki.v1 import queue_pb2 as pb

# A shorter call would turn a definite failure into an unknown outcome.
_CALL_SECONDS_MIN = 1.0


@dataclass(eq=False)
class _Entry:
    message: Message
    deadline: float
    is_done: bool = False
    error: KontikiError | None = None


class Acknowledger:
    """Acknowledges messages of one queue. A worker's concurrency limits the size of a call."""

    def __init__(
        self,
        connection: BaseConnection,
        queue: str,
        on_acknowledged: Callable[[list[Message]], None],
    ) -> None:
        self._connection = connection
        self._queue = queue
        self._on_acknowledged = on_acknowledged
        self._changed = connection.runtime.condition()
        self._waiting: list[_Entry] = []
        self._is_sending = False

    async def acknowledge(self, message: Message) -> None:
        """Returns once the message is acknowledged, or raises the error of its receipt."""
        entry = _Entry(message, time.monotonic() + self._connection.timeout)
        if batch := await self._await_turn(entry):
            try:
                await self._send(batch)
            finally:
                # After a cancellation, another caller sends the entries that have no result.
                with self._changed:
                    self._is_sending = False
                    self._changed.notify_all()
        if entry.error is not None:
            raise entry.error

    async def _await_turn(self, entry: _Entry) -> list[_Entry]:
        """Returns the entries to send, or none if another caller has sent this one."""
        with self._changed:
            self._waiting.append(entry)
            try:
                await self._changed.until(lambda: entry.is_done or not self._is_sending, None)
                if entry.is_done:
                    return []
                self._is_sending = True
                return [it for it in self._waiting if not it.is_done]
            finally:
                self._waiting.remove(entry)

    async def _send(self, batch: list[_Entry]) -> None:
        unanswered = {entry.message.receipt: entry for entry in batch}
        # Not `even_if_ended`: a unit whose response was lost may have released a message.
        request = pb.AcknowledgeRequest(queue=self._queue, receipts=unanswered)

        def check(response: pb.SettleResponse) -> None:
            results, retryable = [], None
            for receipt, result in zip(request.receipts, response.results, strict=True):
                error = from_proto(result.error) if result.HasField("error") else None
                if error is not None and error.is_retryable:
                    retryable = error
                else:
                    results.append((unanswered.pop(receipt), error))
            self._finish(results)
            if retryable is not None:
                request.receipts[:] = unanswered  # The next attempt repeats only these.
                raise retryable

        # The wait for a turn counts, so that an outage delays `stop` by one timeout and not two.
        remaining = max(entry.deadline for entry in batch) - time.monotonic()
        timeout = min(max(remaining, _CALL_SECONDS_MIN), self._connection.timeout)
        try:
            await self._connection.call_async(
                "Queue/Acknowledge",
                request,
                pb.SettleResponse,
                idempotent=True,
                timeout=timeout,
                check=check,
            )
        except KontikiError as error:
            self._finish([(entry, copy.copy(error)) for entry in unanswered.values()])

    def _finish(self, results: list[tuple[_Entry, KontikiError | None]]) -> None:
        acknowledged = [entry.message for entry, error in results if error is None]
        for message in acknowledged:
            message.settled = "acknowledge"
        self._on_acknowledged(acknowledged)
        with self._changed:
            for entry, error in results:
                entry.is_done, entry.error = True, error
            self._changed.notify_all()
