"""The values that are drawn for each setting, and the reason for each excluded one.

`check_declared` compares these tables with the settings that the binary declares, so a
new setting fails the test until it has an entry here.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from checks import equal
from cluster import Cluster
from plan import CODECS, Draw
from values import KEY_HEADER

import kontiki


@dataclass(frozen=True)
class Excluded:
    reason: str


# The first value of a setting is its documented default, unless its name is a pattern.
Table = dict[str, tuple[str, ...] | Excluded]
Settings = dict[str, str]

HOUR = "3600000"
WEEK = "604800000"
IN_SCHEMAS = Excluded("the operations of schemas.py set it")
MESSAGE_BYTES_MAX = ("1048588", "524288", "2097152")
DURABILITY = ("quorum-fsync", "quorum-memory", "leader")

TOPIC: Table = {
    "cleanup_policy": ("delete", "compact", "compact,delete", "none"),
    "compaction_lag_ms_max": ("-1", "100", HOUR),
    "compaction_lag_ms_min": ("0", HOUR),
    "compaction_spares_recent": ("false", "true"),
    "compression": ("producer", *CODECS),
    "delete_retention_ms": ("86400000", "0"),
    "dirty_ratio_min": ("0.5", "0", "1"),
    "durability": DURABILITY,
    "event_store": Excluded("it selects the event store, which has its own operations"),
    "lookups": ("false", "true"),
    "message_bytes_max": MESSAGE_BYTES_MAX,
    "producer_expiry_ms": ("604800000", HOUR),
    "producers_max": ("5000", "100"),
    "retention_bytes": ("-1", "1", "1073741824"),
    "retention_ms": ("-1", WEEK, HOUR),
    "schema_subject": IN_SCHEMAS,
    "timestamp_ahead_ms_max": (HOUR, "-1", "60000"),
    "timestamp_behind_ms_max": ("-1", HOUR),
    "timestamp_type": ("create-time", "log-append-time"),
}
# Independent draws would rarely switch these features on.
TOPIC_PROFILES: list[Settings] = [
    {"cleanup_policy": "compact"},
    {"cleanup_policy": "compact", "lookups": "true"},
    {"cleanup_policy": "compact", "lookups": "true", "compaction_lag_ms_max": "100"},
    {"retention_ms": HOUR},
    {"retention_bytes": "1"},
]

# Where a short time would make the outcome depend on the speed of the machine, the
# value is an hour: the setting is then in use, and must change nothing. The names of
# other objects get the prefix of the run.
IN_CONSUMERS = Excluded("the operations of consumers.py set it")
QUEUE: Table = {
    "attempts_counted": ("deliveries", "failures"),
    "attempts_max": ("0", "1", "2"),
    "auto_delete": IN_CONSUMERS,
    "backoff.class.NAME": ("base=10,factor=1,max=10",),
    "backoff_base_ms": ("100", "0", "10"),
    "backoff_factor": ("2", "1"),
    "backoff_first_exponent": ("0", "1"),
    "backoff_jitter": ("0", "0.5"),
    "backoff_max_ms": ("60000", "200"),
    "breaker_failure_rate": ("0", "1"),
    "breaker_half_open_probes": ("5", "1"),
    "breaker_min_attempts": ("20", "1000"),
    "breaker_open_ms": ("30000", "1000"),
    "breaker_window_ms": ("60000", "10000"),
    "bytes_max": ("-1", "9000", "80000"),
    "consumer_timeout_ms": ("30000", "60000"),
    "dead_letter": ("", "PREFIX-dlq"),
    "dead_letter_exchange": ("", "PREFIX-dlx"),
    "dead_letter_routing_key": ("", "dead"),
    "deduplication": ("explicit", "content"),
    "deduplication_header": ("", KEY_HEADER),
    "deduplication_scope": ("queue", "group"),
    "deduplication_window_ms": ("300000", HOUR),
    "delay_ms": ("0", "50"),
    "durability": DURABILITY,
    "exclusive": IN_CONSUMERS,
    "expires_ms": ("-1", HOUR),
    "fair_groups": ("false", "true"),
    "fifo": ("false", "true"),
    "in_flight_max": ("100000", "1", "2"),
    "label.KEY": ("free text",),
    "lease_ms": ("30000", HOUR),
    "length_counted": ("all", "waiting"),
    "length_max": ("-1", "2", "5"),
    "limit_scope": ("stored", "ready"),
    "message_bytes_max": MESSAGE_BYTES_MAX,
    "overflow": ("reject", "drop-head", "dead-letter-head", "reject-dead-letter"),
    "priority_max": ("0", "5"),
    "priority_min": ("0", "2"),
    "priority_order": ("strict", "weighted"),
    "purge_interval_ms": ("0", "1"),
    "purge_scope": ("waiting", "all"),
    "rejected_may_return": ("false", "true"),
    "retention_ms": ("-1", HOUR),
    "retroactive_delay": ("false", "true"),
    "schema_subject": IN_SCHEMAS,
    "send_rate_max": ("0", "100000"),
    "send_rate_scope": ("queue", "group"),
    "single_active_consumer": IN_CONSUMERS,
    "time_to_live_ms": ("-1", HOUR),
    "track_ms": ("0", HOUR),
}
QUEUE_PROFILES: list[Settings] = [
    {"dead_letter": "PREFIX-dlq"},
    {"dead_letter": "PREFIX-dlq", "attempts_max": "2", "track_ms": HOUR},
    {"dead_letter_exchange": "PREFIX-dlx", "attempts_max": "1"},
    {"dead_letter": "PREFIX-dlq", "length_max": "2", "overflow": "dead-letter-head"},
    {"dead_letter": "PREFIX-dlq", "length_max": "2", "overflow": "reject-dead-letter"},
    {"dead_letter": "PREFIX-dlq", "fifo": "true"},
    {"fifo": "true", "deduplication_scope": "group"},
    {"length_max": "2", "purge_scope": "all"},
    {"bytes_max": "9000"},
    {"dead_letter": "PREFIX-dlq", "bytes_max": "9000", "overflow": "dead-letter-head"},
    {"priority_max": "5"},
]

# The options of `kontiki exchange create`.
KINDS = ("direct", "topic", "fanout", "headers")
EXCHANGE: Table = {
    "alternate": ("", "x1"),
    "auto-delete": Excluded("the model does not delete exchanges by itself"),
    "delayed": ("false", "true"),
    "hash-header": ("", KEY_HEADER),
    "internal": ("false", "true"),
    "kind": (*KINDS, "consistent-hash", "modulus-hash", "random"),
    "label": ("", "team=billing"),
}
EXCHANGE_PROFILES: list[Settings] = [{"kind": kind} for kind in KINDS]

# The options of `kontiki event alter`.
STREAM: Table = {
    "max-age": ("0", HOUR),
    "max-count": ("0", "1", "2", "5"),
    "truncate-before": ("0", "1", "2", "5"),
}


def defaults(table: Table) -> Settings:
    return {name: it[0] for name, it in table.items() if isinstance(it, tuple)}


def draw_settings(draw: Draw, table: Table, profiles: list[Settings]) -> Settings:
    """Returns a few settings, so that each has its default most of the time."""
    drawn = dict(draw.one(*profiles)) if profiles and draw.chance(0.55) else {}
    options = {name: it for name, it in table.items() if isinstance(it, tuple)}
    for _ in range(draw.one(0, 1, 1, 2, 4)):
        name = draw.one(*options)
        drawn[name] = draw.one(*options[name], *options[name][1:])
    return {name: value for name, value in drawn.items() if draw.allows(name)}


def check_names(kind: str, declared: Iterable[str], table: Iterable[str]) -> None:
    differing = sorted(set(declared) ^ set(table))
    subject = f"the list of {kind} that only the binary or only settings.py has"
    equal("settings", subject, differing, [])


def check_declared(cluster: Cluster, client: kontiki.Client) -> None:
    client.create_topic("topic")
    client.create_queue("queue")
    topic, queue = client.describe_topic("topic"), client.describe_queue("queue")
    check_table("topic", TOPIC, topic.settings, client.create_topic)
    check_table("queue", QUEUE, queue.settings, client.create_queue)
    client.delete_topic("topic")
    client.delete_queue("queue")

    def in_help(pattern: str, *command: str) -> set[str]:
        text = cluster.command(*command, "--help")
        return set(re.findall(pattern, text, re.MULTILINE))

    option, choice = r"^ +--([\w-]+)", r"^ +- ([\w-]+):"
    options = in_help(option, "exchange", "create") - in_help(option)
    check_names("exchange options", options, EXCHANGE)
    kinds = in_help(choice, "exchange", "create") - in_help(choice)
    drawn = EXCHANGE["kind"]
    check_names("exchange kinds", kinds, drawn if isinstance(drawn, tuple) else ())
    limits = in_help(option, "event", "alter") - in_help(option, "event")
    check_names("stream limits", limits, STREAM)


def check_table(kind: str, table: Table, described: Settings, create: Callable[..., None]) -> None:
    # A description has the defaults. Only the error for an unknown setting also lists
    # patterns such as `label.KEY`.
    names = list(described)
    try:
        create("unknown", settings={"unknown": ""})
    except kontiki.InvalidError as error:
        names += re.findall(r"[\w.]+", str(error).partition("expected one of")[2])
    check_names(f"{kind} settings", names, table)
    for name, value in defaults(table).items():
        equal("settings", f"the default of {name}", described.get(name, value), value)
