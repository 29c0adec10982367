"""Each user's messages are processed in order, even after a failure. Users run in parallel.

Output:
    alice: created, updated, deleted
    bob: created, updated, deleted
"""

from queue import SimpleQueue

import kontiki

QUEUE = "patterns.users"
CHANGES = ("created", "updated", "deleted")
applied: dict[str, SimpleQueue[str]] = {"alice": SimpleQueue(), "bob": SimpleQueue()}


def apply(message: kontiki.Message) -> None:
    if (message.group, message.body, message.failures) == ("alice", b"created", 0):
        raise kontiki.Retry("the database is busy")
    applied[message.group].put(message.body.decode())


with kontiki.Client() as client:
    client.create_queue(QUEUE, settings={"fifo": True}, exist_ok=True)
    for change in CHANGES:
        for user in applied:
            client.send(QUEUE, kontiki.OutgoingMessage(change, group=user))

    with client.worker(QUEUE, apply, concurrency=4):
        for user, changes in applied.items():
            print(f"{user}:", ", ".join(changes.get() for _ in CHANGES))
