"""The queue redelivers a failed message after 100 ms, 200 ms, 400 ms and so on.

Output:
    attempt 1 failed
    attempt 2 failed
    attempt 3 succeeded
"""

import kontiki

QUEUE = "patterns.webhooks"
BACKOFF = {"backoff_base_ms": 100, "backoff_factor": 2, "backoff_max_ms": 60_000}


def call_webhook(message: kontiki.Message) -> None:
    if message.deliveries < 3:
        print(f"attempt {message.deliveries} failed")
        raise kontiki.Retry("503 Service Unavailable")  # Any other exception is also logged.
    print(f"attempt {message.deliveries} succeeded")
    worker.stop()


with kontiki.Client() as client:
    client.create_queue(QUEUE, settings={**BACKOFF, "attempts_max": 10}, exist_ok=True)
    client.send(QUEUE, "order 123 was shipped")
    worker = client.worker(QUEUE, call_webhook)
    worker.run()
