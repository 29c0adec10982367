"""Random AMQP operations, determined by a seed."""

import random

EXCHANGES = ["direct", "topic", "fanout", "headers"]
QUEUES = ["a", "b", "c"]
# They only receive dead letters, which arrive asynchronously: they are read at the end.
DEAD_LETTER_QUEUES = ["dead-1", "dead-2"]
KEYS = ["x", "y", "x.y", "x.y.z"]
PATTERNS = [*KEYS, "x.*", "#", "*.y.#"]
SETTLEMENTS = ["ack", "reject", "requeue"]


def queue_arguments(rng):
    arguments = {}
    if rng.random() < 0.5:
        arguments["x-max-length"] = rng.choice([0, 1, 3, 10, 40])
    if rng.random() < 0.5:
        arguments["x-max-length-bytes"] = rng.choice([100, 1000, 5000])
    if arguments:
        overflows = ["drop-head", "drop-head", "reject-publish", "reject-publish-dlx"]
        arguments["x-overflow"] = rng.choice(overflows)
    elif rng.random() < 0.5:
        arguments["x-max-priority"] = 3
    if rng.random() < 0.8:
        arguments["x-dead-letter-exchange"] = "dead"
        if rng.random() < 0.5:
            arguments["x-dead-letter-routing-key"] = rng.choice(KEYS)
    return arguments


def binding(rng):
    exchange = rng.choice(EXCHANGES)
    arguments = {}
    if exchange == "headers":
        arguments = {"x-match": rng.choice(["all", "any"]), "h": "1", "i": "1"}
    key = rng.choice(PATTERNS if exchange == "topic" else KEYS)
    return rng.choice(QUEUES), exchange, key, arguments


def messages(rng, numbers, count):
    """Returns (exchange, routing key, body, headers, priority) for each message."""
    exchange = rng.choice(["", "", *EXCHANGES])
    size_max = rng.choice([20, 300, 1200])
    return [
        (
            exchange,
            rng.choice(KEYS if exchange else QUEUES),
            f"{next(numbers)} ".ljust(rng.randint(0, size_max), "."),
            {"h": rng.choice("12"), "i": rng.choice("12")},
            rng.randrange(5),
        )
        for _ in range(count)
    ]


def operations(seed, count):
    """Returns a topology and `count` operations: methods of `Client`, and arguments."""
    rng, numbers = random.Random(seed), iter(range(1 << 30))
    bindings = [binding(rng) for _ in range(6)]
    chosen = [("declare", queue, queue_arguments(rng)) for queue in QUEUES]
    chosen += [("bind", *one) for one in bindings]
    weights = {"burst": 6, "publish": 5, "get": 8, "settle": 4, "bind": 2}
    weights |= {"unbind": 1, "purge": 0.5, "recreate": 1}
    for name in rng.choices(list(weights), list(weights.values()), k=count):
        queue = rng.choice(QUEUES)
        if name == "burst":
            chosen.append((name, messages(rng, numbers, rng.choice([2, 10, 100]))))
        elif name == "publish":
            chosen.append((name, *messages(rng, numbers, 1)))
        elif name == "get":
            chosen.append((name, queue, rng.choice([*SETTLEMENTS, None])))
        elif name == "settle":
            chosen.append((name, rng.randrange(100), rng.choice(SETTLEMENTS)))
        elif name == "bind":
            bindings.append(binding(rng))
            chosen.append((name, *bindings[-1]))
        elif name == "unbind":
            chosen.append((name, *rng.choice(bindings)))
        elif name == "purge":
            chosen.append((name, queue))
        else:
            chosen.append((name, queue, queue_arguments(rng)))
    return chosen
