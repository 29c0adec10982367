"""Runs the same random AMQP operations against RabbitMQ and Kontiki.

RabbitMQ gets the messages of a burst one by one, Kontiki all at once.
Compares every response and confirm, the length of each queue after every operation, and
where each message ends.
"""

import time
from collections import Counter

import pika
from _operations import DEAD_LETTER_QUEUES, EXCHANGES, QUEUES, operations
from harness import HOST

OPERATIONS_PER_SEED = 60
TIMEOUT_S = 10


def number(body):
    return int(body.split()[0])


class Client:
    """Executes operations on one server, with names that are unique to the seed."""

    def __init__(self, port, seed, sends_bursts):
        self.prefix = f"{seed}-"
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(HOST, port))
        self.confirmed = self.connection.channel()
        self.confirmed.confirm_delivery()
        self.channel = self.confirmed
        self.sends_bursts, self.confirms = sends_bursts, {}
        if sends_bursts:
            # A blocking channel awaits each confirm, which would prevent batches.
            self.channel = self.connection.channel()
            self.channel._impl.confirm_delivery(self.on_confirm, lambda _: None)
        self.unsettled = []
        for kind in EXCHANGES:
            self.channel.exchange_declare(self.name(kind), kind, durable=True)
        self.channel.exchange_declare(self.name("dead"), "topic", durable=True)
        for queue, pattern in zip(DEAD_LETTER_QUEUES, ["#", "x.#"], strict=True):
            self.declare(queue, {})
            self.bind(queue, "dead", pattern, {})

    def name(self, name):
        return name and self.prefix + name

    def declare(self, queue, arguments):
        if "x-dead-letter-exchange" in arguments:
            arguments = {**arguments, "x-dead-letter-exchange": self.name("dead")}
        self.channel.queue_declare(self.name(queue), durable=True, arguments=arguments)

    def recreate(self, queue, arguments):
        deleted = self.channel.queue_delete(self.name(queue)).method.message_count
        self.unsettled = [one for one in self.unsettled if one[0] != queue]
        self.declare(queue, arguments)
        return deleted

    def bind(self, queue, exchange, key, arguments):
        self.channel.queue_bind(self.name(queue), self.name(exchange), key, arguments)

    def unbind(self, queue, exchange, key, arguments):
        self.channel.queue_unbind(self.name(queue), self.name(exchange), key, arguments)

    def purge(self, queue):
        return self.channel.queue_purge(self.name(queue)).method.message_count

    def send(self, channel, message, mandatory):
        exchange, key, body, headers, priority = message
        properties = pika.BasicProperties(headers=headers, priority=priority, delivery_mode=2)
        key = key if exchange else self.name(key)
        channel.basic_publish(self.name(exchange), key, body, properties, mandatory)

    def on_confirm(self, frame):
        method = frame.method
        answer = "ack" if isinstance(method, pika.spec.Basic.Ack) else "nack"
        first = 1 if method.multiple else method.delivery_tag
        for tag in range(first, method.delivery_tag + 1):
            self.confirms[tag] = self.confirms[tag] or answer

    def publish_at_once(self, messages):
        """Returns the confirm of each message, or None if it did not arrive."""
        first = len(self.confirms) + 1
        tags = range(first, first + len(messages))
        self.confirms |= dict.fromkeys(tags)
        for message in messages:
            self.send(self.channel, message, mandatory=False)
        deadline = time.monotonic() + TIMEOUT_S
        while not all(map(self.confirms.get, tags)) and time.monotonic() < deadline:
            self.connection.process_data_events(0.005)
        return [self.confirms[tag] for tag in tags]

    def burst(self, messages):
        """Returns the confirms other than "ack", by position in the burst."""
        if self.sends_bursts:
            answers = self.publish_at_once(messages)
        else:
            answers = [self.publish(message, mandatory=False) for message in messages]
        return {at: answer for at, answer in enumerate(answers) if answer != "ack"}

    def publish(self, message, mandatory=True):
        try:
            self.send(self.confirmed, message, mandatory)
        except pika.exceptions.UnroutableError:
            return "returned"
        except pika.exceptions.NackError:
            return "nack"
        return "ack"

    def get(self, queue, settlement):
        method, _, body = self.channel.basic_get(self.name(queue))
        if method is None:
            return None
        self.unsettled.append((queue, method.delivery_tag))
        if settlement:
            self.settle(-1, settlement)
        return number(body), method.redelivered

    def settle(self, choice, settlement):
        if not self.unsettled:
            return
        _, tag = self.unsettled.pop(choice % len(self.unsettled))
        if settlement == "ack":
            self.channel.basic_ack(tag)
        else:
            self.channel.basic_reject(tag, requeue=settlement == "requeue")

    def lengths(self, queues):
        declare = self.channel.queue_declare
        return [declare(self.name(queue), passive=True).method.message_count for queue in queues]

    def drain(self, queue):
        """Returns (number, reason, origin) of all messages, in the queue's order."""
        [length], found = self.lengths([queue]), []
        deliveries = self.channel.consume(
            self.name(queue), auto_ack=True, inactivity_timeout=TIMEOUT_S
        )
        for _, (method, properties, body) in zip(range(length), deliveries):  # noqa: B905
            if method is None:
                break
            death = (properties.headers or {}).get("x-death", [{}])[0]
            found.append((number(body), death.get("reason"), death.get("queue")))
        self.channel.cancel()
        return found

    def close(self):
        for queue in QUEUES + DEAD_LETTER_QUEUES:
            self.channel.queue_delete(self.name(queue))
        self.connection.close()


def final_lengths(reference, ours, queues):
    """Polls until the lengths agree: a count can overtake earlier operations."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        expected, actual = reference.lengths(queues), ours.lengths(queues)
        if expected == actual or time.monotonic() > deadline:
            return expected, actual
        time.sleep(0.01)


def compare(seed, reference, ours, totals):
    """Returns the first difference, or None."""
    arguments = {}
    for step, (name, *values) in enumerate(operations(seed, OPERATIONS_PER_SEED)):
        if name in ("declare", "recreate"):
            arguments[values[0]] = values[1]
        results = getattr(reference, name)(*values), getattr(ours, name)(*values)
        lengths = final_lengths(reference, ours, list(arguments))
        if results[0] != results[1] or lengths[0] != lengths[1]:
            return (
                f"step {step}, {name} {str(values)[:60]}: RabbitMQ {results[0]} with "
                f"lengths {lengths[0]}, Kontiki {results[1]} with {lengths[1]}; "
                f"queues {arguments}"
            )
    # Both may still be moving dead letters when their lengths first agree.
    time.sleep(0.3)
    final_lengths(reference, ours, DEAD_LETTER_QUEUES)
    for queue in QUEUES + DEAD_LETTER_QUEUES:
        expected, actual = reference.drain(queue), ours.drain(queue)
        totals.update(reason or "waiting" for _, reason, _ in expected)
        if queue in DEAD_LETTER_QUEUES:
            expected, actual = sorted(expected), sorted(actual)
        if expected != actual:
            missing = list((Counter(expected) - Counter(actual)).elements())
            extra = list((Counter(actual) - Counter(expected)).elements())
            return (
                f"queue {queue} differs: missing {missing[:9]}, extra {extra[:9]}; "
                f"queues {arguments}"
            )
    return None


def compare_seed(seed, reference, ours, totals):
    """Returns the first difference, if any, in a list."""
    clients = Client(reference.amqp, seed, False), Client(ours.amqp, seed, True)
    difference = compare(seed, *clients, totals)
    for client in clients:
        client.close()
    return [difference] if difference else []
