"""The state of one run: the model, and the clients that act on the real cluster."""

from collections.abc import Callable
from typing import Any, TypeVar

import checks
import confluent_kafka
from cluster import Cluster
from topic_model import Topic

from clients import Clients

T = TypeVar("T")
# Rules of the model that `--without` can switch off, to look past a known fault.
RULES = (
    "markers-are-not-lag",
    "kafka-topics-spare-recent-records",
    "retention-spares-transactions",
)


class World:
    def __init__(
        self, cluster: Cluster, prefix: str, without: frozenset[str], patience_s: float
    ) -> None:
        self.cluster = cluster
        # Runs share the cluster, so their objects have different names.
        self.prefix = prefix
        self.without = without
        self.patience_s = patience_s
        self.clients = Clients(cluster, 1)
        # Kafka's producers reconnect by themselves, so they outlive `clients`.
        self.producers: dict[tuple[Any, ...], confluent_kafka.Producer] = {}
        self.transactions: dict[str, confluent_kafka.Producer] = {}
        self.topics: dict[str, Topic] = {}

    def has_rule(self, rule: str) -> bool:
        assert rule in RULES
        return rule not in self.without

    def eventually(self, check: Callable[[], T]) -> T:
        return checks.eventually(check, self.patience_s)
