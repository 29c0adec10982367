"""The consumer acknowledges first, so a crash loses the message instead of repeating it.

Output:
    crashed while processing cpu=93
    messages left: 0
"""

import kontiki

QUEUE = "patterns.metrics"


def process(body: bytes) -> None:
    raise RuntimeError(f"crashed while processing {body.decode()}")


with kontiki.Client() as client:
    client.create_queue(QUEUE, exist_ok=True)
    # Without a deduplication id, the client never repeats a send that may have been stored.
    client.send(QUEUE, "cpu=93")

    [message] = client.receive(QUEUE, wait=30)
    client.acknowledge(message)
    try:
        process(message.body)
    except RuntimeError as error:
        print(error)

    info = client.describe_queue(QUEUE)
    print("messages left:", info.available + info.leased + info.scheduled)
