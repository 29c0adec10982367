"""Connections to the nodes, and unary calls with retries and failover.

Any node can handle any call, so all calls go to one node until it fails.
"""

import asyncio
import copy
import logging
import random
import threading
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from kontiki import _codes, _process
from kontiki._blocking import blocking
from kontiki._channels import AsyncChannel, BlockingChannel, Channel
from kontiki._node import Node
from kontiki._runtime import Runtime, Tasks, Threads
from kontiki._status import from_status
from kontiki.conversion import Metadata
from kontiki.errors import (
    ClosedError,
    DeniedError,
    InvalidError,
    KontikiError,
    ThrottledError,
    UnavailableError,
    UnknownOutcomeError,
    from_proto,
)
from kontiki.security import Login, Security, channel_credentials, implies_tls
from kontiki.v1 import log_pb2

R = TypeVar("R", bound=Message)

logger = logging.getLogger("kontiki")

_REQUEST_BYTES_MAX = 80 << 20
_METADATA_SECONDS = 60.0
_TOPICS_CACHED_MAX = 10_000
_IMPLIED_TLS = (
    "credentials for another machine need TLS: enable it on the node and trust its CA (tls_ca), "
    "or set KONTIKI_TLS=false (allow_plain_text=True) to send them unencrypted"
)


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


class BaseConnection(ABC):
    """The channels of a client, and the runtime on which its coroutines wait."""

    runtime: Runtime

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
        self._security = security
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
        self._without_tls: set[str] = set()
        # The first address is the current node; one that fails moves to the end.
        self._addresses = list(dict.fromkeys(addresses))
        self._nodes: dict[str, Node] = {}
        self._partitions: dict[str, tuple[float, int]] = {}
        _connections.add(self)

    async def call_async(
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
        give_up: Callable[[], bool] | None = None,
    ) -> R:
        """Calls a method such as "Log/Produce", and retries it on other nodes.

        Args:
            idempotent: Whether to retry after an attempt with an unknown outcome.
            timeout: Total time for retries. Default: the client's timeout.
            wait: Time for which the node may hold the request, in addition to the timeouts.
            check: Raises the errors inside a response, so that they are retried like a status.
            metadata: Further headers of the call, such as `Conversion.metadata`.
            give_up: Returns whether to end the retries before the timeout.
        """
        timeout = self.timeout if timeout is None else timeout
        deadline = time.monotonic() + timeout
        failures, was_unknown = 0, False
        while True:
            # A very short attempt would turn a definite failure into an unknown outcome.
            remaining = max(deadline - time.monotonic(), min(timeout, 1.0))
            limit = min(remaining, self.attempt_timeout) + wait
            try:
                response = await self.attempt_async(method, request, response_type, limit, metadata)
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
                has_time = time.monotonic() + delay < deadline and not (give_up and give_up())
                if not (error.is_retryable and is_safe and has_time):
                    raise after_unknown(error) if was_unknown else error from None
                was_unknown |= error.outcome_unknown
            failures += 1
            await self._back_off(delay)

    async def attempt_async(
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
        node = await self.node_async()
        try:
            response = await self._send(node, f"kontiki.v1.{method}", data, timeout, metadata)
            return response_type.FromString(response)
        except grpc.RpcError as status:
            raise self.failed(node, from_status(status, node.address)) from None

    async def node_async(self) -> Node:
        """Returns the current node. A new one must respond to a probe first, so that a request is
        not sent to a node that hangs, where its outcome would be unknown."""
        with self._lock:
            if self.closed.is_set():
                raise ClosedError("the client is closed")
            address = self._addresses[0]
            node = self._nodes.get(address)
            if node is None:
                node = self._nodes[address] = Node(address, self._open)
        if not node.responds:
            await self._probe(node)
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

    def cached_partition_count(self, topic: str) -> int:
        """Returns 0 if the number has to be looked up."""
        cached = self._partitions.get(topic)
        return cached[1] if cached is not None and time.monotonic() < cached[0] else 0

    async def partition_count_async(self, topic: str) -> int:
        """Returns the number of partitions of a topic, which is cached for a minute."""
        if count := self.cached_partition_count(topic):
            return count

        def check(response: log_pb2.MetadataResponse) -> None:
            if response.topics[0].HasField("error"):
                raise from_proto(response.topics[0].error)

        request = log_pb2.MetadataRequest(topics=[topic])
        response = await self.call_async(
            "Log/Metadata", request, log_pb2.MetadataResponse, idempotent=True, check=check
        )
        self._discover(response)
        if len(self._partitions) >= _TOPICS_CACHED_MAX:
            self._partitions.clear()
        count = len(response.topics[0].partitions)
        self._partitions[topic] = (time.monotonic() + _METADATA_SECONDS, count)
        return count

    def call_soon(self, function: Callable[[], None]) -> None:
        """From any thread, calls a function in a thread that may use this connection."""
        function()

    def forget_topic(self, topic: str) -> None:
        self._partitions.pop(topic, None)

    async def close_async(self) -> None:
        """Cancels all open calls."""
        with self._lock:
            self.closed.set()
            nodes, self._nodes = self._nodes, {}
        for node in nodes.values():
            await node.close()

    @abstractmethod
    def _open(self, address: str) -> Channel: ...

    def _implies_tls(self, address: str) -> bool:
        return self._credentials is None and implies_tls(self._security, address)

    def _credentials_for(self, address: str) -> grpc.ChannelCredentials | None:
        return grpc.ssl_channel_credentials() if self._implies_tls(address) else self._credentials

    async def _back_off(self, delay: float) -> None:
        await self.runtime.sleep(delay)

    async def _send(
        self, node: Node, method: str, data: bytes, timeout: float, metadata: Metadata = ()
    ) -> bytes:
        return await node.unary(f"/{method}", data, timeout, self.metadata() + metadata)

    async def _probe(self, node: Node) -> None:
        """Checks that a node responds, and learns the addresses of the others from it."""
        try:
            data = await self._send(node, "kontiki.v1.Log/Metadata", b"", self._connect_timeout)
            self._discover(log_pb2.MetadataResponse.FromString(data))
        except grpc.RpcError as status:
            error = from_status(status, node.address)
            if error.outcome_unknown:
                error = UnavailableError(f"{node.address} is unreachable: {status.details()}")
            # After a refusal, the call itself reports whether it is refused too.
            if isinstance(error, UnavailableError):
                raise self._explain(node.address, self.failed(node, error)) from None
        node.responds = True

    def _explain(self, address: str, error: KontikiError) -> KontikiError:
        """Adds the remedy to a failed handshake, if the application did not ask for TLS."""
        if not self._implies_tls(address) or "handshake" not in str(error).lower():
            return error
        # This is how gRPC reports a plaintext response. The node is merely skipped while a
        # bootstrap node may be able to forward the call.
        if "WRONG_VERSION_NUMBER" in str(error) and address in self._bootstrap:
            self._without_tls.add(address)
            if self._without_tls.issuperset(self._bootstrap):
                return DeniedError(f"{address} does not use TLS; {_IMPLIED_TLS}")
        return UnavailableError(f"{error}; {_IMPLIED_TLS}")

    def _discover(self, response: log_pb2.MetadataResponse) -> None:
        known = dict.fromkeys([*self._bootstrap, *(n.address for n in response.nodes if n.address)])
        with self._lock:
            current, *others = self._addresses
            kept = [address for address in others if address in known]
            self._addresses = list(dict.fromkeys([current, *kept, *known]))


class Connection(BaseConnection):
    """The transport of a `Client`. Thread-safe."""

    runtime = Threads()

    call = blocking(BaseConnection.call_async)
    attempt = blocking(BaseConnection.attempt_async)
    node = blocking(BaseConnection.node_async)
    partition_count = blocking(BaseConnection.partition_count_async)
    close = blocking(BaseConnection.close_async)

    @property
    def _core(self) -> BaseConnection:
        return self

    async def attempt_async(
        self,
        method: str,
        request: Message,
        response_type: type[R],
        timeout: float,
        metadata: Metadata = (),
    ) -> R:
        # A program that wraps `attempt`, to trace calls or inject faults, sees every call.
        return self.attempt(method, request, response_type, timeout, metadata)

    def _open(self, address: str) -> Channel:
        return BlockingChannel(f"dns:///{address}", self._credentials_for(address), self._options)

    async def _back_off(self, delay: float) -> None:
        self.closed.wait(delay)


class AsyncConnection(BaseConnection):
    """The transport of an `AsyncClient`. It belongs to the event loop of its first call."""

    runtime: Tasks = Tasks()
    _loop: asyncio.AbstractEventLoop | None = None
    _probing: tuple[Node, asyncio.Task[KontikiError | None]] | None = None

    call = BaseConnection.call_async

    def call_soon(self, function: Callable[[], None]) -> None:
        if self._loop is None:
            function()
        elif not self._loop.is_closed():
            self._loop.call_soon_threadsafe(function)

    def for_threads(self) -> Connection:
        """Returns another connection to the cluster, which works while the loop is blocked."""
        return Connection(
            list(self._addresses),
            self._security,
            timeout=self.timeout,
            attempt_timeout=self.attempt_timeout,
            connect_timeout=self._connect_timeout,
        )

    def check_loop(self) -> None:
        self._loop = self._loop or asyncio.get_running_loop()
        if self._loop is not asyncio.get_running_loop():
            raise ClosedError(
                "the client belongs to another event loop: create one for each loop, after any fork"
            )

    async def node_async(self) -> Node:
        self.check_loop()
        return await super().node_async()

    def _open(self, address: str) -> Channel:
        return AsyncChannel(f"dns:///{address}", self._credentials_for(address), self._options)

    async def _probe(self, node: Node) -> None:
        """Shares one probe among the waiting tasks. Thousands of probes would time out."""

        async def probe() -> KontikiError | None:
            try:
                await BaseConnection._probe(self, node)
            except KontikiError as error:
                return error
            return None

        if self._probing is None or self._probing[0] is not node or self._probing[1].done():
            self._probing = node, self.runtime.start(probe(), "kontiki-probe")
        if (error := await asyncio.shield(self._probing[1])) is not None:
            raise copy.copy(error)


_connections: weakref.WeakSet[BaseConnection] = weakref.WeakSet()
# Never closed or collected, because the parent process still uses their sockets.
_inherited: list[Node] = []


def _abandon_channels() -> None:
    for connection in _connections:
        _inherited.extend(connection._nodes.values())
        connection._lock, connection._nodes = threading.Lock(), {}


_process.after_fork(_abandon_channels)
