"""AMQP clients that all connect at once. They use only pika's codec, which needs little CPU time.

Each logs in, consumes from an exclusive queue, and sends heartbeats. It has no timeouts.
"""

import asyncio
import struct

from pika import amqp_object, frame, spec
from programs import PASSWORD, USER, report

HEARTBEAT_S = 60


async def connect(address: str, number: int) -> None:
    async def expect(wanted: type | None) -> None:
        while True:
            head = await reader.readexactly(7)
            rest = await reader.readexactly(struct.unpack(">3xI", head)[0] + 1)
            if method := getattr(frame.decode_frame(head + rest)[1], "method", None):
                if type(method) is not wanted:
                    raise ConnectionError(getattr(method, "reply_text", method))
                return

    def send(channel: int, method: amqp_object.Method) -> None:
        writer.write(frame.Method(channel, method).marshal())

    def beat() -> None:
        if not writer.is_closing():
            writer.write(frame.Heartbeat().marshal())
            asyncio.get_running_loop().call_later(HEARTBEAT_S / 2, beat)

    queue = f"replies-{number}"
    try:
        reader, writer = await asyncio.open_connection(*address.split(":"))
        writer.write(frame.ProtocolHeader().marshal())
        await expect(spec.Connection.Start)
        send(0, spec.Connection.StartOk({}, response=f"\0{USER}\0{PASSWORD}"))
        await expect(spec.Connection.Tune)
        send(0, spec.Connection.TuneOk(2047, 131072, HEARTBEAT_S))
        asyncio.get_running_loop().call_later(HEARTBEAT_S / 2, beat)
        for channel, request, response in (
            (0, spec.Connection.Open(), spec.Connection.OpenOk),
            (1, spec.Channel.Open(), spec.Channel.OpenOk),
            (1, spec.Queue.Declare(queue=queue, exclusive=True), spec.Queue.DeclareOk),
            (1, spec.Basic.Consume(queue=queue, consumer_tag=queue), spec.Basic.ConsumeOk),
        ):
            send(channel, request)
            await expect(response)
        report("connected", number)
        await expect(None)
    except (OSError, EOFError) as error:
        report("disconnected", f"{number} {error!r}")


def connect_all(address: str, count: int) -> None:
    async def main() -> None:
        await asyncio.gather(*(connect(address, it) for it in range(count)))

    asyncio.run(main())
