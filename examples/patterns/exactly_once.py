"""A repeated send is stored once, and the result is committed with the acknowledgement.

Output:
    stored once: True
    ledger: ['charge 99 EUR']
"""

import uuid

import kontiki

PAYMENTS, LEDGER = "patterns.payments", "patterns.ledger"

with kontiki.Client() as client:
    client.create_queue(PAYMENTS, exist_ok=True)
    client.create_queue(LEDGER, exist_ok=True)
    payment = kontiki.OutgoingMessage("charge 99 EUR", deduplication_id=str(uuid.uuid4()))
    print("stored once:", client.send(PAYMENTS, payment) == client.send(PAYMENTS, payment))

    # The first consumer stalls until its lease has expired and a second one has the message.
    [stalled] = client.receive(PAYMENTS, wait=30, lease=0.2)
    [redelivered] = client.receive(PAYMENTS, wait=30)
    for message in (stalled, redelivered):
        try:
            client.unit().send(LEDGER, message.body).acknowledge(message).commit()
        except kontiki.LeaseEndedError:
            pass  # The unit wrote nothing.

    entries = client.receive(LEDGER, max_messages=10, wait=30)
    print("ledger:", [entry.body.decode() for entry in entries])
    for entry in entries:
        client.acknowledge(entry)
