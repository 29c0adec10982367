"""Streaming calls that continue on another node when theirs fails."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from queue import SimpleQueue
from typing import Generic

import grpc
from google.protobuf.message import Message

from kontiki._connection import Connection, R, backoff
from kontiki._status import from_status
from kontiki.conversion import Metadata
from kontiki.errors import ClosedError, KontikiError, UnavailableError

# A call that stayed open for this long was working, even if it had nothing to deliver.
_HEALTHY_SECONDS = 15.0


class Stream(Generic[R]):
    """A server-streaming or bidirectional call.

    Iteration opens the call and yields its responses. After a retryable error it opens the call
    again, with a new request from `first`, which must say where to resume. It raises other errors,
    and retryable ones that last for the client's timeout. It ends when the node ends the call or
    after `close`. One thread iterates; any thread may call the other methods.
    """

    def __init__(
        self,
        connection: Connection,
        method: str,
        first: Callable[[], Message],
        response_type: type[R],
        *,
        bidirectional: bool = False,
        metadata: Metadata = (),
    ) -> None:
        self._connection = connection
        self._method = f"/kontiki.v1.{method}"
        self._first = first
        self._response_type = response_type
        self._bidirectional = bidirectional
        self._metadata = metadata
        self._requests: SimpleQueue[bytes | None] | None = None
        self._cancel: Callable[[], object] = lambda: None
        self._closed = threading.Event()

    def __iter__(self) -> Iterator[R]:
        failures, deadline = 0, 0.0
        while not self._closed.is_set():
            opened_at = time.monotonic()
            try:
                for response in self._attempt():
                    failures = 0
                    yield response
                return
            except KontikiError as error:
                if self._closed.is_set():
                    return
                now = time.monotonic()
                if failures == 0 or now - opened_at > _HEALTHY_SECONDS:
                    failures, deadline = 0, now + self._connection.timeout
                if not error.is_retryable or now >= deadline:
                    raise
                self._closed.wait(backoff(failures, error))
                failures += 1

    def send(self, request: Message) -> None:
        """Sends a request on the open call. It is lost if that call fails or none is open."""
        if (requests := self._requests) is not None:
            requests.put(request.SerializeToString())

    def reopen(self) -> None:
        """Abandons the open call, so that iteration continues on the next node."""
        self._cancel()

    def close(self) -> None:
        """Cancels the call and ends the iteration."""
        self._closed.set()
        self._cancel()

    def _attempt(self) -> Iterator[R]:
        node = self._connection.node()
        # Set before `first` runs, so that a concurrent change is either in its request or sent.
        requests = self._requests = SimpleQueue()
        try:
            first = self._first().SerializeToString()
            rest = iter(requests.get, None) if self._bidirectional else ()
            try:
                method: grpc.StreamStreamMultiCallable[bytes, bytes]
                method = node.channel.stream_stream(self._method)
                metadata = self._connection.metadata() + self._metadata
                call = method(itertools.chain([first], rest), metadata=metadata)
            except ValueError:
                raise ClosedError("the client is closed") from None
            self._cancel = call.cancel
            try:
                if not self._closed.is_set():
                    yield from map(self._response_type.FromString, call)
            finally:
                call.cancel()
        except grpc.RpcError as status:
            if self._closed.is_set():
                return
            error = from_status(status, node.address)
            if error.outcome_unknown:
                error = UnavailableError(str(error), error.code, error.retry_after)
            raise self._connection.failed(node, error) from None
        finally:
            self._requests = None
            requests.put(None)  # Ends the gRPC thread that reads the requests.
