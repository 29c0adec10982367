"""The state of one run: the model, and the clients that act on the real cluster."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

import checks
import confluent_kafka
from clients import Clients
from cluster import Cluster
from event_model import Store
from exchange_model import Exchange
from queue_model import Message, Queue
from topic_model import Topic

T = TypeVar("T")


@dataclass
class Feed:
    name: str
    source: str
    queue: str
    # The next offset to copy from each partition.
    offsets: dict[int, int] = field(default_factory=dict)
    # Records below these offsets may have expired before the feed was created.
    starts: dict[int, int] = field(default_factory=dict)
    # The new messages that only retention can have withheld, with their partitions.
    at_risk: list[tuple[int, Message]] = field(default_factory=list)
    # The number of such messages that have not arrived, by partition.
    missed: Counter[int] = field(default_factory=Counter)


class World:
    def __init__(
        self,
        cluster: Cluster,
        prefix: str,
        patience_s: float,
        settle: Callable[["World"], None],
    ) -> None:
        self.cluster = cluster
        # Runs share the cluster, so their objects have different names.
        self.prefix = prefix
        self.patience_s = patience_s
        self.clients = Clients(cluster, 1)
        # Kafka's producers reconnect by themselves, so they outlive `clients`.
        self.producers: dict[tuple[Any, ...], confluent_kafka.Producer] = {}
        self.transactions: dict[str, confluent_kafka.Producer] = {}
        self.settle: Callable[[], None] = lambda: settle(self)
        # The model, by the short names that operations use.
        self.topics: dict[str, Topic] = {}
        self.queues: dict[str, Queue] = {}
        self.exchanges: dict[str, Exchange] = {}
        self.feeds: dict[str, Feed] = {}
        self.store: Store | None = None
        self.sns_topics: list[str] = []
        self.has_read_model = False
        self.has_share_group = False

    def detach(self, name: str) -> None:
        """Prepares the deletion of an object, which takes its bindings with it."""
        for exchange in self.exchanges.values():
            exchange.bindings = {it for it in exchange.bindings if it.target != name}
        for key, feed in list(self.feeds.items()):
            if feed.source == name and name in self.topics:
                # The feed reads a new topic of that name from its first record.
                self.feeds[key] = Feed(feed.name, feed.source, feed.queue)
            elif name in (feed.source, feed.queue):
                self.clients.native.delete_feed(self.feeds.pop(key).name)

    def eventually(self, check: Callable[[], T]) -> T:
        return checks.eventually(check, self.patience_s)
