"""Scenarios for dispatch, prefetch and the delivery limit."""

from _scenario import QUORUM, announced_scenario, scenario

KINDS = {"classic": {}, "quorum": QUORUM}


def consume(channel, queue, prefetch=None, priority=None):
    """Starts a consumer that never acknowledges, and returns its list of deliveries."""
    if prefetch is not None:
        channel.basic_qos(prefetch_count=prefetch)
    deliveries = []
    channel.basic_consume(
        queue,
        lambda _, method, *rest: deliveries.append(method),
        arguments=None if priority is None else {"x-priority": priority},
    )
    return deliveries


def shares(session, consumers, total):
    session.until(lambda: sum(map(len, consumers)) >= total)
    session.wait_quietly()
    return [len(deliveries) for deliveries in consumers]


def uneven(counts, tolerance):
    """Returns the counts if one of them is too far from their mean."""
    mean = sum(counts) / len(counts)
    return counts if any(abs(count - mean) > tolerance for count in counts) else None


@scenario
def dispatch_is_round_robin(session):
    for kind, arguments in KINDS.items():
        for prefetch in (0, 250):
            queue = f"{kind}-{prefetch}"
            session.declare(queue, arguments)
            consumers = [consume(session.connect(), queue, prefetch) for _ in range(3)]
            session.wait_quietly()
            session.publish(queue, 30)
            # On a busy machine, a consumer can miss a turn in Kontiki.
            counts = shares(session, consumers, 30)
            yield f"{queue} one by one", (sum(counts), uneven(counts, 2))
            publisher = session.connect()
            for _ in range(300):
                publisher.basic_publish("", queue, b"")
            # Kontiki divides batches of messages, so a burst is only nearly even.
            counts = shares(session, consumers, 330)
            yield f"{queue} burst", (sum(counts), uneven(counts, 30))


@scenario
def dispatch_skips_a_consumer_without_credit(session):
    for kind, arguments in KINDS.items():
        session.declare(kind, arguments)
        consumers = [consume(session.connect(), kind, limit) for limit in (1, 3, 100)]
        session.wait_quietly()
        session.publish(kind, 20)
        yield kind, shares(session, consumers, 20)


@scenario
def dispatch_prefers_higher_priorities(session):
    for kind, arguments in KINDS.items():
        session.declare(kind, arguments)
        channels = [session.connect() for _ in range(4)]
        limits = [(100, -1), (4, None), (3, 10), (3, 10)]
        consumers = [
            consume(channel, kind, *limit) for channel, limit in zip(channels, limits, strict=True)
        ]
        session.wait_quietly()
        total = 0
        for count in (4, 4, 7):
            session.publish(kind, count)
            total += count
            low, default, *high = shares(session, consumers, total)
            yield f"{kind} {total}", (low, default, sum(high))
        channels[2].basic_ack(consumers[2][-1].delivery_tag, multiple=True)
        session.wait_quietly()
        session.publish(kind, 3)
        yield f"{kind} after acknowledgements", shares(session, consumers, total + 3)


@scenario
def prefetch_is_per_consumer(session):
    for kind, arguments in KINDS.items():
        channel, consumers = session.connect(), []
        for at, prefetch in enumerate((2, 5, None, 0)):
            queue = f"{kind}-{at}"
            session.declare(queue, arguments)
            session.publish(queue, 10)
            consumers.append(consume(channel, queue, prefetch))
        yield f"{kind} at the start", shares(session, consumers, 22)
        channel.basic_qos(prefetch_count=8)
        channel.basic_ack(consumers[0][0].delivery_tag)
        yield f"{kind} after a new limit", shares(session, consumers, 23)


@scenario
def prefetch_of_a_channel_is_shared(session):
    session.declare("q")
    session.publish("q", 20)
    channel = session.connect()
    channel.basic_qos(prefetch_count=4)
    channel.basic_qos(prefetch_count=5, global_qos=True)
    consumers = [consume(channel, "q") for _ in range(2)]
    yield "both limits", sum(shares(session, consumers, 5))
    channel.basic_qos(prefetch_count=20, global_qos=True)
    yield "raised", shares(session, consumers, 8)


RETURNS = {
    "reject": lambda channel, tag: channel.basic_reject(tag, requeue=True),
    "nack": lambda channel, tag: channel.basic_nack(tag, requeue=True),
    "recover": lambda channel, _: channel.basic_recover(requeue=True),
    "close": lambda channel, _: channel.close(),
}


def deliveries_until_dead(session, queue, arguments, give_back):
    """Returns `redelivered` and the headers of each delivery, up to 25."""
    dead, seen = f"{queue}-dead", []
    session.declare(dead)
    route = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    session.declare(queue, arguments | route)
    session.publish(queue)
    channel = session.connect()
    while len(seen) < 25:
        session.until(lambda: session.length(queue) + session.length(dead))
        if session.length(dead):
            break
        method, properties = session.get(queue, channel)
        headers = dict(properties.headers or {})
        # RabbitMQ has this header only from 4.3 on. It must equal the other count.
        count = headers.get("x-delivery-count")
        assert headers.pop("x-acquired-count", count) == count
        seen.append((method.redelivered, headers))
        give_back(channel, method.delivery_tag)
        if channel.is_closed:
            channel = channel.connection.channel()
    return seen


@scenario
def delivery_limit_counts_every_return(session):
    for name, give_back in RETURNS.items():
        for limit in (0, 2):
            arguments = QUORUM | {"x-delivery-limit": limit}
            queue = f"{name}-{limit}"
            seen = deliveries_until_dead(session, queue, arguments, give_back)
            yield queue, [redelivered for redelivered, _ in seen]


@announced_scenario
def delivery_limit_has_a_default(session):
    unlimited = QUORUM | {"x-delivery-limit": -1}
    for queue, arguments in (KINDS | {"unlimited": unlimited}).items():
        seen = deliveries_until_dead(session, queue, arguments, RETURNS["nack"])
        yield queue, {"deliveries": len(seen), "first": seen[:3]}
