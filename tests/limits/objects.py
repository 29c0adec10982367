"""Fills the catalog to the limits of the "Cluster" table in docs/reference/limits.md."""

import socket
import statistics
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, NamedTuple

from _nodes import PASSWORD, TIMEOUT_S, USER, Column, Nodes, seconds
from _processes import cpu_seconds, progress
from harness import HOST, Failure, wait_until

from kontiki.v1 import access_pb2 as access
from kontiki.v1 import exchange_pb2 as exchange
from kontiki.v1 import feeds_pb2 as feeds
from kontiki.v1 import pubsub_pb2 as pubsub
from kontiki.v1 import queue_pb2 as queue
from kontiki.v1 import topics_pb2 as topics
from kontiki.v1.access_pb2_grpc import AccessStub
from kontiki.v1.exchange_pb2_grpc import ExchangesStub
from kontiki.v1.feeds_pb2_grpc import FeedsStub
from kontiki.v1.pubsub_pb2_grpc import PubSubStub
from kontiki.v1.queue_pb2_grpc import QueueStub
from kontiki.v1.topics_pb2_grpc import TopicsStub

# The last objects of each kind are created one at a time, and timed.
SAMPLES = 15
WINDOW = 192
IMPORTS, IMPORTED_BINDINGS = 8, 2_000
# Each partition of a share group has a queue and a feed, and each of its topics another queue.
SHARE_TOPICS, SHARE_PARTITIONS = 250, 20


class Kind(NamedTuple):
    name: str
    full: int
    stub: Any
    method: str
    request: Callable[[int], Any]


def new_topic(n: int) -> Any:
    return topics.CreateTopicRequest(topic=f"t{n}", partitions=3)


def new_queue(n: int) -> Any:
    return queue.CreateQueueRequest(queue=f"q{n}")


def new_message(n: int) -> Any:
    return queue.SendRequest(queue=f"q{n}", messages=[queue.OutgoingMessage(body=b"x")])


def new_exchange(n: int) -> Any:
    direct = exchange.Exchange(exchange=f"x{n}", kind=exchange.EXCHANGE_KIND_DIRECT)
    return exchange.CreateExchangeRequest(exchange=direct)


def new_binding(n: int) -> Any:
    binding = exchange.Binding(exchange=f"x{n // 101}", queue=f"q{n // 22}", key=f"k{n}")
    return exchange.BindRequest(binding=binding)


def import_bindings(nodes: Nodes, node: int, new: range) -> None:
    """Uses the management API, which is twice as fast as one gRPC call for each binding."""

    def post(start: int) -> None:
        bindings = (new_binding(it).binding for it in new[start : start + IMPORTED_BINDINGS])
        fixed = {"vhost": "/", "destination_type": "queue"}
        rows = [
            {"source": it.exchange, "destination": it.queue, "routing_key": it.key, **fixed}
            for it in bindings
        ]
        send = partial(nodes.http, "management", "/api/definitions", node, {"bindings": rows})
        # A node that is low on memory throttles imports, which are idempotent.
        wait_until(lambda: send() is not None, "an import", pause_s=0.5, retry_on=(Failure,))

    with ThreadPoolExecutor(IMPORTS) as pool:
        list(pool.map(post, range(0, len(new), IMPORTED_BINDINGS)))


def new_subscription(n: int, prefix: str = "s") -> Any:
    return pubsub.CreateSubscriptionRequest(subscription=f"{prefix}{n}", pattern=f"t{n}")


def new_feed(n: int) -> Any:
    return feeds.CreateFeedRequest(subscription=new_subscription(n, "f"), queue=f"q{n}")


def new_role(n: int) -> Any:
    return access.CreateRoleRequest(name=f"r{n}")


def new_user(n: int) -> Any:
    return access.CreateUserRequest(name=f"u{n}", roles=[f"r{n // 10}"])


def new_key(n: int) -> Any:
    return access.CreateAccessKeyRequest(user=f"u{n // 8}")


def new_rule(n: int) -> Any:
    rule = access.Rule(user=f"u{n}", rights=[access.RIGHT_READ], name=f"q{n}", prefix=True)
    return access.AddRuleRequest(rule=rule)


# With the share groups: 99,900 topics and queues, 199,850 partitions and 10,000 subscriptions.
# The rest is for the probes.
KINDS = [
    Kind("topic with 3 partitions", 47_600, TopicsStub, "CreateTopic", new_topic),
    Kind("queue", 46_800, QueueStub, "CreateQueue", new_queue),
    Kind("message in an unused queue", 46_800, QueueStub, "Send", new_message),
    Kind("exchange", 9_990, ExchangesStub, "CreateExchange", new_exchange),
    Kind("binding", 1_000_000, ExchangesStub, "Bind", new_binding),
    Kind("subscription", 2_500, PubSubStub, "CreateSubscription", new_subscription),
    Kind("feed", 2_500, FeedsStub, "CreateFeed", new_feed),
    Kind("role", 1_000, AccessStub, "CreateRole", new_role),
    Kind("user", 10_000, AccessStub, "CreateUser", new_user),
    Kind("access key", 80_000, AccessStub, "CreateAccessKey", new_key),
    Kind("rule", 10_000, AccessStub, "AddRule", new_rule),
]
PAGES = [
    ("topics", TopicsStub, "ListTopics", topics.ListTopicsRequest(prefix="t", limit=100)),
    ("queues", QueueStub, "ListQueues", queue.ListQueuesRequest(limit=100, counts=True)),
    ("exchanges", ExchangesStub, "ListExchanges", exchange.ListExchangesRequest(limit=100)),
    ("bindings", ExchangesStub, "ListBindings", exchange.ListBindingsRequest(limit=100)),
    ("subscriptions", PubSubStub, "ListSubscriptions", pubsub.ListSubscriptionsRequest(limit=100)),
    ("users", AccessStub, "ListUsers", access.ListUsersRequest(limit=100)),
]


def compact(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def start_share_group(nodes: Nodes, name: str) -> None:
    """Sets the offsets of the group `name` in the topic `name`, which creates its partitions."""
    token = f"\0{USER}\0{PASSWORD}".encode()
    offsets = b"".join(struct.pack(">iqx", it, 0) for it in range(SHARE_PARTITIONS))
    topic = compact(name) + bytes([SHARE_PARTITIONS + 1]) + offsets + b"\0"
    # SaslHandshake, SaslAuthenticate and AlterShareGroupOffsets; the Python clients lack the last.
    requests = [
        struct.pack(">hhihh", 17, 1, 0, -1, 5) + b"PLAIN",
        struct.pack(">hhihi", 36, 0, 0, -1, len(token)) + token,
        struct.pack(">hhihx", 91, 0, 0, -1) + compact(name) + b"\2" + topic + b"\0",
    ]
    # A partition's result without an error: its number, code 0, no message and no tagged fields.
    results = b"".join(struct.pack(">i4x", it) for it in range(SHARE_PARTITIONS))

    def succeeds(node: int) -> bool:
        with socket.create_connection((HOST, nodes.port("kafka", node)), TIMEOUT_S) as connection:
            reader = connection.makefile("rb")
            for request in requests:
                connection.sendall(struct.pack(">i", len(request)) + request)
                response = reader.read(int.from_bytes(reader.read(4), "big"))
        return results in response

    # Only the group's coordinator accepts the request.
    wait_until(lambda: any(map(succeeds, nodes.running)), f"the share group {name}")


def numbers(full: int, percents: tuple[float, float]) -> range:
    before, after = (int(-(-full * it // 100)) for it in percents)
    return range(before, after)


def median_ms(actions: list[Callable[[], object]]) -> float:
    return 1000 * statistics.median(map(seconds, actions))


def fill(nodes: Nodes, percents: tuple[float, float], column: Column) -> None:
    for kind in KINDS:
        # Requests that another node must forward cost twice as much.
        leader = nodes.leaders()[0]
        new, method = numbers(kind.full, percents), nodes.method(kind.stub, kind.method, leader)
        before = cpu_seconds(nodes.pids())
        if kind.request is new_binding:
            elapsed = seconds(partial(import_bindings, nodes, leader, new[:-SAMPLES]))
        else:
            calls = ((method, kind.request(it)) for it in new[:-SAMPLES])
            elapsed = seconds(partial(nodes.call_all, calls, WINDOW))
        used = cpu_seconds(nodes.pids()) - before
        progress(f"{kind.name}: {new.stop} after {elapsed:.1f} s, with {used:.1f} s of node CPU")
        if last := new[-SAMPLES:]:
            column[f"One more {kind.name}, ms"] = median_ms(
                [partial(nodes.call, method, kind.request(it)) for it in last]
            )
    times = []
    for number in numbers(SHARE_TOPICS, percents):
        nodes.create_topic(f"jobs{number}", SHARE_PARTITIONS)
        times.append(seconds(partial(start_share_group, nodes, f"jobs{number}")))
    if times:
        progress(f"share groups: {sum(times):.1f} s")
        label = f"One more share group with {SHARE_PARTITIONS} partitions, ms"
        column[label] = 1000 * statistics.median(times[-SAMPLES:])


def measure(nodes: Nodes, percents: tuple[float, float], column: Column) -> None:
    """Grows the catalog from the first percentage of the limits to the second."""
    column["Fill, s"] = seconds(lambda: fill(nodes, percents, column))
    for name, stub, method, request in PAGES:
        page = partial(nodes.call, nodes.method(stub, method), request)
        column[f"Page of 100 {name}, ms"] = median_ms([page] * SAMPLES)
    page = partial(nodes.http, "management", "/api/queues?page=1&page_size=100")
    column["Page of 100 queues in the management API, ms"] = median_ms([page] * 3)
    nodes.measure_memory(column)
    nodes.measure_faults(column)
    nodes.measure_catalog_failover(column)
    nodes.measure_response(column, "Export of all definitions", "/api/definitions")
    nodes.measure_response(column, "List of all queues", "/api/queues?columns=name,messages")
