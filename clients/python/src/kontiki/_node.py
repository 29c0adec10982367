"""Spreads the calls to one node over as many channels as they need."""

import threading
import weakref
from collections.abc import Callable

import grpc

from kontiki._channels import BlockingChannel, Call, Channel
from kontiki.conversion import Metadata
from kontiki.errors import ClosedError, InvalidError

# Half of the lowest default of `grpc.streams_max`, beyond which calls wait for others to end.
_CALLS_PER_CHANNEL = 128
_CHANNELS_MAX = 32
# Streams may never end, so they must leave room for other calls.
_STREAMS_MAX = 4000


class Node:
    """The channels to one node. Thread-safe."""

    def __init__(self, address: str, open_channel: Callable[[str], Channel]) -> None:
        self.address = address
        self.responds = False
        self._open_channel = open_channel
        self._lock = threading.Lock()
        self._channels = [open_channel(address)]
        self._is_closed = False
        self._streams: weakref.WeakKeyDictionary[Call, Callable[[], object]]
        self._streams = weakref.WeakKeyDictionary()

    @property
    def channel(self) -> grpc.Channel:
        """A channel of a synchronous client, for the stubs of `kontiki.v1`."""
        assert isinstance(self._channels[0], BlockingChannel)
        return self._channels[0].raw

    async def unary(self, method: str, data: bytes, timeout: float, metadata: Metadata) -> bytes:
        channel, token = self._choose(), object()
        channel.calls.add(token)
        try:
            return await channel.unary(method, data, timeout, metadata)
        except ValueError:
            self._check_open()
            raise
        finally:
            channel.calls.discard(token)

    def start_stream(self, method: str, first: bytes, metadata: Metadata, more: bool) -> Call:
        if len(self._streams) >= _STREAMS_MAX:
            raise InvalidError(
                f"the client has reached its limit of {_STREAMS_MAX} open subscriptions and "
                "consumers: close some, or create another client"
            )
        channel, token = self._choose(), object()
        call = channel.stream(method, first, metadata, more)
        channel.calls.add(token)
        # gRPC also ends a call that the application drops without closing it.
        self._streams[call] = weakref.finalize(call, channel.calls.discard, token)
        return call

    def end_stream(self, call: Call) -> None:
        call.cancel()
        if (release := self._streams.pop(call, None)) is not None:
            release()

    async def close(self) -> None:
        with self._lock:
            self._is_closed = True
        for channel in self._channels:
            await channel.close()

    def _choose(self) -> Channel:
        with self._lock:
            self._check_open()
            for channel in self._channels:
                if len(channel.calls) < _CALLS_PER_CHANNEL:
                    return channel
            if len(self._channels) < _CHANNELS_MAX:
                self._channels.append(self._open_channel(self.address))
            return min(self._channels, key=lambda channel: len(channel.calls))

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("the client is closed") from None
