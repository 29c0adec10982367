"""A message that can never succeed is set aside at once, and does not delay the others.

Output:
    imported 1
    imported 2
    set aside: <html> (invalid JSON)
"""

import json

import kontiki

QUEUE, DEAD = "patterns.imports", "patterns.imports.dead"


def load(message: kontiki.Message) -> None:
    try:
        row = json.loads(message.body)
    except ValueError:
        raise kontiki.Reject("invalid JSON") from None
    print("imported", row["id"])
    if row["id"] == 2:
        worker.stop()


with kontiki.Client() as client:
    client.create_queue(DEAD, exist_ok=True)
    # `attempts_max` also stops a message that crashes the whole consumer.
    client.create_queue(QUEUE, settings={"attempts_max": 5, "dead_letter": DEAD}, exist_ok=True)
    client.send_batch(QUEUE, ['{"id": 1}', "<html>", '{"id": 2}'])
    worker = client.worker(QUEUE, load)
    worker.run()

    [dead] = client.receive(DEAD, wait=30)
    error = dead.header("kontiki.dlq.error") or b""
    print(f"set aside: {dead.body.decode()} ({error.decode()})")
    client.acknowledge(dead)
