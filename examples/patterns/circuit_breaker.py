"""The queue pauses delivery while most deliveries fail, and resumes once a probe succeeds.

Output:
    3 deliveries failed
    paused for about a second: True
    sent ['a', 'b', 'c']
"""

import time

import kontiki

QUEUE = "patterns.sms"
BREAKER = {
    "breaker_failure_rate": 0.5,
    "breaker_min_attempts": 3,
    "breaker_open_ms": 1000,
    "breaker_half_open_probes": 1,
}

with kontiki.Client() as client:
    client.create_queue(QUEUE, settings=BREAKER, exist_ok=True)
    client.send_batch(QUEUE, ["a", "b", "c"])

    messages = client.receive(QUEUE, max_messages=3, wait=30)
    failed_at = time.monotonic()
    for message in messages:
        client.release(message, error="the provider is down", delay=0)
    print(len(messages), "deliveries failed")

    [probe] = client.receive(QUEUE, max_messages=3, wait=30)
    print("paused for about a second:", time.monotonic() - failed_at > 0.9)
    client.acknowledge(probe)
    sent = [probe]
    while len(sent) < 3:
        for message in client.receive(QUEUE, wait=30):
            client.acknowledge(message)
            sent.append(message)
    print("sent", sorted(message.body.decode() for message in sent))
    client.delete_queue(QUEUE)  # The next run starts with a new breaker.
