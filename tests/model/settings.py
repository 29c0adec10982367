"""The values that are drawn for each setting, and the reason for each excluded one.

`check_declared` compares these tables with the settings that the binary declares, so a
new setting fails the test until it has an entry here.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

import kontiki
from checks import equal
from cluster import Cluster
from plan import CODECS, Draw


@dataclass(frozen=True)
class Excluded:
    reason: str


# The first value of a setting is its documented default.
Table = dict[str, tuple[str, ...] | Excluded]
Settings = dict[str, str]

HOUR = "3600000"
NO_SCHEMAS = Excluded("the model has no schemas")
MESSAGE_BYTES_MAX = ("1048588", "524288", "2097152")
DURABILITY = ("quorum-fsync", "quorum-memory", "leader")

TOPIC: Table = {
    "cleanup_policy": ("delete", "compact", "compact,delete", "none"),
    "compaction_lag_ms_max": ("-1", "100", HOUR),
    "compaction_lag_ms_min": ("0", HOUR),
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
    "retention_ms": ("604800000", "-1", HOUR),
    "schema_subject": NO_SCHEMAS,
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
]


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
    # The error for an unknown setting lists all names, including patterns such as
    # `label.KEY`. A description lists the defaults.
    def listed(error: Exception) -> list[str]:
        return re.findall(r"[\w.]+", str(error).partition("expected one of")[2])

    client.create_topic("declared")
    described = client.describe_topic("declared").settings
    client.delete_topic("declared")
    names = list(described)
    try:
        client.create_topic("undeclared", settings={"unknown": ""})
    except kontiki.InvalidError as error:
        names += listed(error)
    check_names("topic settings", names, TOPIC)
    for name, value in defaults(TOPIC).items():
        equal("settings", f"the default of {name}", described[name], value)
