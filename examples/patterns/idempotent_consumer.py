"""The consumer recognizes work that it has done, even if it arrives as a new message.

Output:
    shipped
    skipped a duplicate
    shipments: 1
"""

import uuid

import kontiki

PAID, SHIPMENTS = "patterns.paid", "patterns.shipments"

with kontiki.Client() as client:
    client.create_queue(PAID, exist_ok=True)
    client.create_queue(SHIPMENTS, exist_ok=True)
    order_id = str(uuid.uuid4())
    client.send_batch(PAID, [order_id, order_id])

    for _ in range(2):
        [message] = client.receive(PAID, wait=30)
        unit = client.unit().key(f"patterns.ship.{message.body.decode()}")
        if unit.send(SHIPMENTS, message.body).acknowledge(message).commit().duplicate:
            client.acknowledge(message)  # A duplicate unit does not even acknowledge.
            print("skipped a duplicate")
        else:
            print("shipped")

    shipments = client.receive(SHIPMENTS, max_messages=10, wait=30)
    print("shipments:", len(shipments))
    for shipment in shipments:
        client.acknowledge(shipment)
