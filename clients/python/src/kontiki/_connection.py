"""Connections to the nodes, and unary calls with retries and failover.

Any node can handle any call, so all calls go to one node until it fails.
"""

import logging
import random
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from kontiki import _codes, _process
from kontiki._status import from_status
from kontiki.conversion import Metadata
from kontiki.errors import (
    ClosedError,
    InvalidError,
    KontikiError,
    ThrottledError,
    UnavailableError,
    UnknownOutcomeError,
    from_proto,
)
from kontiki.security import Login, Security, channel_credentials
from kontiki.v1 import log_pb2

R = TypeVar("R", bound=Message)

logger = logging.getLogger("kontiki")

_REQUEST_BYTES_MAX = 80 << 20
_METADATA_SECONDS = 60.0
_TOPICS_CACHED_MAX = 10_000


def backoff(failures: int, error: KontikiError) -> float:
    """Returns the delay before the next attempt, with jitter so that clients spread out."""
    delay = min(0.02 * 2.0 ** min(failures, 16), 1.0)
    return max(random.uniform(delay / 2, delay), error.retry_after)


def after_unknown(error: KontikiError) -> KontikiError:
    """Returns the error to raise if an earlier attempt may have taken effect."""
    if error.is_retryable:
        return UnknownOutcomeError(str(error), error.code, error.retry_after)
    error.outcome_unknown = True
    return error


class Node:
    """The channel to one node."""

    def __init__(self, address: str, channel: grpc.Channel) -> None:
        self.address = address
        self.channel = channel
        self.responds = False


class Connection:
    """The channels of a client. Thread-safe."""

    def __init__(
        self,
        addresses: Sequence[str],
        security: Security,
        *,
        timeout: float,
        attempt_timeout: float,
        connect_timeout: float,
    ) -> None:
        self.timeout = timeout
        self.attempt_timeout = attempt_timeout
        self.closed = threading.Event()
        self._connect_timeout = connect_timeout
        self._credentials = channel_credentials(security)
        self._login = Login(security)
        ping_ms = max(1, int(connect_timeout * 1000))
        self._options: list[tuple[str, int | str]] = [
            ("grpc.max_receive_message_length", -1),
            # Pings fail the open calls of a node that hangs without closing its connections.
            ("grpc.keepalive_time_ms", ping_ms),
            ("grpc.keepalive_timeout_ms", ping_ms),
            ("grpc.http2.ping_timeout_ms", ping_ms),
            ("grpc.http2.max_pings_without_data", 0),
            ("grpc.initial_reconnect_backoff_ms", 100),
            ("grpc.max_reconnect_backoff_ms", 1000),
            ("grpc.use_local_subchannel_pool", 1),
        ]
        if security.tls_name:
            self._options.append(("grpc.ssl_target_name_override", security.tls_name))
        self._lock = threading.Lock()
        self._bootstrap = tuple(addresses)
        # The first address is the current node; one that fails moves to the end.
        self._addresses = list(dict.fromkeys(addresses))
        self._nodes: dict[str, Node] = {}
        self._partitions: dict[str, tuple[float, int]] = {}
        _connections.add(self)

    def call(
        self,
        method: str,
        request: Message,
        response_type: type[R],
        *,
        idempotent: bool,
        timeout: float | None = None,
        wait: float = 0.0,
        check: Callable[[R], object] | None = None,
        metadata: Metadata = (),
    ) -> R:
        """Calls a method such as "Log/Produce", and retries it on other nodes.

        Args:
            idempotent: Whether to retry after an attempt with an unknown outcome.
            timeout: Total time for retries. Default: the client's timeout.
            wait: Time for which the node may hold the request, in addition to the timeouts.
            check: Raises the errors inside a response, so that they are retried like a status.
            metadata: Further headers of the call, such as `Conversion.metadata`.
        """
        timeout = self.timeout if timeout is None else timeout
        deadline = time.monotonic() + timeout
        failures, was_unknown = 0, False
        while True:
            # A very short attempt would turn a definite failure into an unknown outcome.
            remaining = max(deadline - time.monotonic(), min(timeout, 1.0))
            limit = min(remaining, self.attempt_timeout) + wait
            try:
                response = self.attempt(method, request, response_type, limit, metadata)
                try:
                    if check is not None:
                        check(response)
                except KontikiError as error:
                    self.failed_in_response(error)
                    raise
                return response
            except KontikiError as error:
                delay = backoff(failures, error)
                is_safe = idempotent or not error.outcome_unknown
                if not (error.is_retryable and is_safe and time.monotonic() + delay < deadline):
                    raise after_unknown(error) if was_unknown else error from None
                was_unknown |= error.outcome_unknown
            failures += 1
            self.closed.wait(delay)

    def attempt(
        self,
        method: str,
        request: Message,
        response_type: type[R],
        timeout: float,
        metadata: Metadata = (),
    ) -> R:
        """Makes one attempt of a call, on the current node."""
        data = request.SerializeToString()
        if len(data) > _REQUEST_BYTES_MAX:
            raise InvalidError(
                f"the request has {len(data)} bytes, above the limit of {_REQUEST_BYTES_MAX}: "
                "split it"
            )
        node = self.node()
        try:
            response = self._send(node, f"kontiki.v1.{method}", data, timeout, metadata)
            return response_type.FromString(response)
        except grpc.RpcError as status:
            raise self.failed(node, from_status(status, node.address)) from None

    def node(self) -> Node:
        """Returns the current node. A new one must respond to a probe first, so that a request is
        not sent to a node that hangs, where its outcome would be unknown."""
        with self._lock:
            if self.closed.is_set():
                raise ClosedError("the client is closed")
            address = self._addresses[0]
            node = self._nodes.get(address)
            if node is None:
                node = self._nodes[address] = Node(address, self._open(address))
        if not node.responds:
            self._probe(node)
        return node

    def failed(self, node: Node, error: KontikiError) -> KontikiError:
        """Moves on to the next node if it may do better. Returns the error to raise."""
        if self.closed.is_set():
            closed = ClosedError("the client is closed")
            closed.outcome_unknown = error.outcome_unknown
            return closed
        # An unfinished transaction holds the resource, which is the same on every node.
        is_held = error.code == _codes.TRANSACTION_CONTENDED
        if error.is_retryable and not isinstance(error, ThrottledError) and not is_held:
            if error.code == 0:
                node.responds = False
            with self._lock:
                is_current = self._addresses[0] == node.address
                if is_current:
                    self._addresses.append(self._addresses.pop(0))
            if is_current:
                logger.info("trying the next node: %s", error)
        return error

    def failed_in_response(self, error: KontikiError) -> None:
        """Like `failed`, for an error inside a response: the node may be cut off from the rest."""
        with self._lock:
            node = self._nodes.get(self._addresses[0])
        if node is not None:
            self.failed(node, error)

    def metadata(self) -> Metadata:
        """Returns the headers of a call."""
        return (*self._login.metadata(), ("kontiki-isolation", "read_committed"))

    def partition_count(self, topic: str) -> int:
        """Returns the number of partitions of a topic, which is cached for a minute."""
        cached = self._partitions.get(topic)
        if cached is not None and time.monotonic() < cached[0]:
            return cached[1]

        def check(response: log_pb2.MetadataResponse) -> None:
            if response.topics[0].HasField("error"):
                raise from_proto(response.topics[0].error)

        request = log_pb2.MetadataRequest(topics=[topic])
        response = self.call(
            "Log/Metadata", request, log_pb2.MetadataResponse, idempotent=True, check=check
        )
        self._discover(response)
        if len(self._partitions) >= _TOPICS_CACHED_MAX:
            self._partitions.clear()
        count = len(response.topics[0].partitions)
        self._partitions[topic] = (time.monotonic() + _METADATA_SECONDS, count)
        return count

    def forget_topic(self, topic: str) -> None:
        self._partitions.pop(topic, None)

    def close(self) -> None:
        """Cancels all open calls."""
        with self._lock:
            self.closed.set()
            nodes, self._nodes = self._nodes, {}
        for node in nodes.values():
            node.channel.close()

    def _open(self, address: str) -> grpc.Channel:
        target = f"dns:///{address}"
        if self._credentials is None:
            return grpc.insecure_channel(target, self._options)
        return grpc.secure_channel(target, self._credentials, self._options)

    def _send(
        self, node: Node, method: str, data: bytes, timeout: float, metadata: Metadata = ()
    ) -> bytes:
        try:
            call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = node.channel.unary_unary(
                f"/{method}"
            )
            return call(data, timeout=timeout, metadata=self.metadata() + metadata)
        except ValueError:
            if self.closed.is_set():
                raise ClosedError("the client is closed") from None
            raise

    def _probe(self, node: Node) -> None:
        """Checks that a node responds, and learns the addresses of the others from it."""
        try:
            data = self._send(node, "kontiki.v1.Log/Metadata", b"", self._connect_timeout)
            self._discover(log_pb2.MetadataResponse.FromString(data))
        except grpc.RpcError as status:
            error = from_status(status, node.address)
            if error.outcome_unknown:
                error = UnavailableError(f"{node.address} is unreachable: {status.details()}")
            # After a refusal, the call itself reports whether it is refused too.
            if isinstance(error, UnavailableError):
                raise self.failed(node, error) from None
        node.responds = True

    def _discover(self, response: log_pb2.MetadataResponse) -> None:
        known = dict.fromkeys([*self._bootstrap, *(n.address for n in response.nodes if n.address)])
        with self._lock:
            current, *others = self._addresses
            kept = [address for address in others if address in known]
            self._addresses = list(dict.fromkeys([current, *kept, *known]))


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()
# Never closed or collected, because the parent process still uses their sockets.
_inherited: list[Node] = []


def _abandon_channels() -> None:
    for connection in _connections:
        _inherited.extend(connection._nodes.values())
        connection._lock, connection._nodes = threading.Lock(), {}


_process.after_fork(_abandon_channels)
