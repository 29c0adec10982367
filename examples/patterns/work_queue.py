"""Several workers share a queue, and each job goes to one of them.

Output:
    ['photo 1', 'photo 2', 'photo 3', 'photo 4']
"""

from queue import SimpleQueue

import kontiki

QUEUE = "patterns.resize"
done: SimpleQueue[str] = SimpleQueue()


def resize(message: kontiki.Message) -> None:
    done.put(message.body.decode())


with kontiki.Client() as client:
    client.create_queue(QUEUE, exist_ok=True)
    # The workers could as well run in other processes.
    with client.worker(QUEUE, resize), client.worker(QUEUE, resize):
        client.send_batch(QUEUE, [f"photo {number}" for number in range(1, 5)])
        print(sorted(done.get() for _ in range(4)))
