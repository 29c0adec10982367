"""An AMQP connection for asyncio. It uses only pika's codec, which needs little CPU time."""

import asyncio
import math
import struct
from typing import TypeVar

from pika import amqp_object, frame, spec
from programs import PASSWORD, USER, Setup, tls_context

HEARTBEAT_S = 60

M = TypeVar("M")


class Connection:
    """It logs in, opens one channel, and sends heartbeats. It has no timeouts."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def open(cls, setup: Setup) -> "Connection":
        (host, port), tls = setup.addresses[0].split(":"), tls_context(setup.authority)
        timeout_s = math.inf if tls else None
        self = cls(
            *await asyncio.open_connection(host, port, ssl=tls, ssl_handshake_timeout=timeout_s)
        )
        self.writer.write(frame.ProtocolHeader().marshal())
        await self.expect(spec.Connection.Start)
        self.send(spec.Connection.StartOk({}, response=f"\0{USER}\0{PASSWORD}"), 0)
        await self.expect(spec.Connection.Tune)
        self.send(spec.Connection.TuneOk(2047, 131072, HEARTBEAT_S), 0)
        asyncio.get_running_loop().call_later(HEARTBEAT_S / 2, self.beat)
        await self.call(spec.Connection.Open(), spec.Connection.OpenOk, 0)
        await self.call(spec.Channel.Open(), spec.Channel.OpenOk)
        return self

    def beat(self) -> None:
        if not self.writer.is_closing():
            self.writer.write(frame.Heartbeat().marshal())
            asyncio.get_running_loop().call_later(HEARTBEAT_S / 2, self.beat)

    def send(self, method: amqp_object.Method, channel: int = 1) -> None:
        self.writer.write(frame.Method(channel, method).marshal())

    async def call(self, request: amqp_object.Method, response: type, channel: int = 1) -> None:
        self.send(request, channel)
        await self.expect(response)

    async def next_frame(self) -> object:
        """Skips heartbeats."""
        while True:
            head = await self.reader.readexactly(7)
            rest = await self.reader.readexactly(struct.unpack(">3xI", head)[0] + 1)
            if not isinstance(found := frame.decode_frame(head + rest)[1], frame.Heartbeat):
                return found

    async def expect(self, wanted: type[M]) -> M:
        method = getattr(await self.next_frame(), "method", None)
        if not isinstance(method, wanted):
            raise ConnectionError(getattr(method, "reply_text", method))
        return method

    async def content(self) -> tuple[spec.BasicProperties, bytes]:
        """Reads the message that follows a `basic.deliver`."""
        header, body = await self.next_frame(), b""
        assert isinstance(header, frame.Header)
        while len(body) < header.body_size:
            part = await self.next_frame()
            assert isinstance(part, frame.Body)
            body += part.fragment
        return header.properties, body
