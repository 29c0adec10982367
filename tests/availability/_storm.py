"""AMQP clients that all connect at once. Each consumes from an exclusive queue."""

import asyncio
from asyncio import sslproto

from _amqp import Connection
from pika import spec
from programs import Setup, report


async def connect(setup: Setup, number: int) -> None:
    queue = f"replies-{number}"
    try:
        connection = await Connection.open(setup)
        await connection.call(spec.Queue.Declare(queue=queue, exclusive=True), spec.Queue.DeclareOk)
        consume = spec.Basic.Consume(queue=queue, consumer_tag=queue)
        await connection.call(consume, spec.Basic.ConsumeOk)
        report("connected", number)
        # The queue stays empty, so this ends only with an error.
        await connection.expect(spec.Basic.Deliver)
    except (OSError, EOFError) as error:
        report("disconnected", f"{number} {error!r}")


def connect_all(setup: Setup) -> None:
    async def main() -> None:
        clients = []
        for number in range(setup.settings["count"]):
            clients.append(asyncio.create_task(connect(setup, number)))
            # Otherwise all sockets would connect seconds before the first TLS handshake starts, and
            # the node would close them as silent.
            await asyncio.sleep(0)
        await asyncio.gather(*clients)

    # The default buffers of 256 KiB would take a gigabyte.
    sslproto.SSLProtocol.max_size = 16 * 1024
    asyncio.run(main())
