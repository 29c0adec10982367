"""Share groups, owners and journaled payloads: feature level 10."""

import time
import zlib

from _cluster import PASSWORD, TIMEOUT_S, Cluster
from _rows import Rows, flatten
from confluent_kafka import AcknowledgeType, ShareConsumer
from harness import HOST

OWNED_QUEUE = '[[queue]]\nname = "owned"\narguments = { x-max-length = 7 }\n'


def resume_share_group(cluster: Cluster) -> Rows:
    """Reads up to a new record, so an acknowledged one would be seen if it returned."""
    cluster.command("produce", "boxes", data="7\n")
    member = ShareConsumer(
        {
            "bootstrap.servers": f"{HOST}:{cluster.port('kafka')}",
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "admin",
            "sasl.password": PASSWORD,
            "group.id": "packers",
            "share.acknowledgement.mode": "explicit",
        }
    )
    member.subscribe(["boxes"])
    values: list[int] = []
    deadline = time.monotonic() + TIMEOUT_S
    while 7 not in values and time.monotonic() < deadline:
        for record in member.poll(0.2):
            values.append(int(record.value() or b""))
            member.acknowledge(record, AcknowledgeType.ACCEPT)
    member.commit_sync()
    member.close()
    yield from flatten("share.waiting", sorted(values))


def use_owner(cluster: Cluster) -> Rows:
    for owner in "shop", "other":
        result = cluster.run("apply", "-", data=f'owner = "{owner}"\n{OWNED_QUEUE}')
        yield from flatten(f"owner.{owner}", result.returncode == 0)


def read_journaled(cluster: Cluster) -> Rows:
    records = cluster.documents("consume journaled --from earliest --until-end")
    yield from flatten("last.journaled", [zlib.crc32(it["value"].encode()) for it in records])
