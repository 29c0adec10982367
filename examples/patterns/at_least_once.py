"""The consumer acknowledges last, so a crash repeats the message instead of losing it.

Output:
    delivery 1: confirm order 123
    delivery 2: confirm order 123
"""

import uuid

import kontiki

QUEUE = "patterns.emails"

with kontiki.Client() as client:
    client.create_queue(QUEUE, exist_ok=True)
    # With a deduplication id, the client repeats a send whose outcome is unknown.
    email = kontiki.OutgoingMessage("confirm order 123", deduplication_id=str(uuid.uuid4()))
    client.send(QUEUE, email)

    # This consumer crashes before it acknowledges, so its lease expires.
    [message] = client.receive(QUEUE, wait=30, lease=0.2)
    print(f"delivery {message.deliveries}: {message.body.decode()}")

    [message] = client.receive(QUEUE, wait=30)
    print(f"delivery {message.deliveries}: {message.body.decode()}")
    client.acknowledge(message)
