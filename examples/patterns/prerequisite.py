"""A message that arrives before its prerequisite waits in the queue, not in the consumer.

Output:
    update waits for alice
    created alice
    updated alice
"""

import kontiki

QUEUE = "patterns.profiles"
users: set[str] = set()


def apply(message: kontiki.Message) -> None:
    action, user = message.body.decode().split()
    if action == "create":
        users.add(user)
        print("created", user)
    elif user in users:
        print("updated", user)
        worker.stop()
    else:
        if message.deliveries == 1:
            print("update waits for", user)
        raise kontiki.Retry(f"{user} does not exist yet", delay=0.2)


with kontiki.Client() as client:
    # Not FIFO: there, the update would block a creation that follows it in its group.
    client.create_queue(QUEUE, settings={"attempts_max": 100}, exist_ok=True)
    client.send_batch(QUEUE, ["update alice", "create alice"])
    worker = client.worker(QUEUE, apply)
    worker.run()
