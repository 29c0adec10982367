"""The conditions with which _kafka_intended.py describes a difference."""

import re
import time
from collections.abc import Callable
from typing import NamedTuple

from _kafka_wire import CONTROL

# Stands for an item that only the other server's list has.
ABSENT = "absent"
# The timestamp of produced records. It is earlier than any that a server assigns.
NOW_MS = int(time.time() - 60) * 1_000
DAY_MS = 86_400_000


class Intended(NamedTuple):
    """A reason, a pattern for the end of a field's path, and a further condition."""

    reason: str
    path: str
    condition: Callable
    # Whether the servers then have different states, which ends the scenario.
    diverges: bool = False

    def matches(self, difference):
        found = re.search(rf"\b({self.path})$", difference.path)
        return found and self.condition(difference)


def always(_difference):
    return True


def values(*pairs):
    return lambda d: (d.kafka, d.kontiki) in pairs


def is_server_time(timestamp):
    return NOW_MS + 1_000 < timestamp < NOW_MS + DAY_MS


def only_kafka(d):
    """Returns the item if only Kafka's list has it."""
    return d.kafka if d.kontiki == ABSENT else {}


def only_kontiki(d):
    return d.kontiki if d.kafka == ABSENT else {}


def has_records_from(d, offset):
    """Whether the first fetched batch from this offset on is not a marker."""
    later = [it for it in d.field("Records") if it["BaseOffset"] >= offset]
    return later and not later[0]["Attributes"] & CONTROL


def names_problem(d):
    """Whether Kontiki reports an error here, or for each topic of the response."""
    topics = d.field("Responses", 1) or d.field("Topics", 1) or []
    items = [it for topic in topics for it in topic.get("Partitions") or [topic]]
    return d.kontiki or items and all(it.get("ErrorCode") for it in items)


def is_internal(topic):
    name = topic.get("Name") or topic.get("Topic") or topic.get("ResourceName")
    return name in ("__consumer_offsets", "__transaction_state", "__share_group_state")
