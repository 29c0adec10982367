"""A tracked queue records what happens to each message, under the id that its sender chose.

Output:
    stored
    delivered courier-1 (grpc)
    failed nobody at home
    delivered courier-2 (grpc)
    acknowledged
    sent 1, processed 1, failed 1, success rate 100%
"""

import kontiki

QUEUE = "patterns.parcels"

with kontiki.Client() as client:
    client.create_queue(QUEUE, settings={"track_ms": 3_600_000}, exist_ok=True)
    client.send(QUEUE, kontiki.OutgoingMessage("books", headers={"message-id": "parcel-7"}))

    [message] = client.receive(QUEUE, wait=30, consumer="courier-1")
    client.release(message, error="nobody at home")
    [message] = client.receive(QUEUE, wait=30, consumer="courier-2")
    client.acknowledge(message)

    for found in client.where("parcel-7").messages:
        for step in found.steps:  # Each also has its `time`.
            print(*filter(None, [step.kind, step.consumer, step.error]))

    totals = client.describe_processing(QUEUE)  # Also has `average_processing_time`.
    print(
        f"sent {totals.sent}, processed {totals.processed}, failed {totals.failed}, "
        f"success rate {totals.success_rate:.0%}"
    )
    client.delete_queue(QUEUE)  # The next run starts without history and totals.
