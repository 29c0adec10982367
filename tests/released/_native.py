"""Topics, queues, exchanges and subscriptions, read with the command line client."""

import hashlib
import json
import re

from _cluster import Cluster
from _rows import Rows, flatten

# The other fields of a queue's description, such as its leader, vary between runs.
QUEUE_FIELDS = re.compile(
    "available|leased|scheduled|messages|bytes|fifo|attempts|dead_letter|priority_max|lease_ms"
)


def read_topics(cluster: Cluster) -> Rows:
    for topic in "letters", "zipped":
        lines = cluster.json_text(f"consume {topic} --from earliest --until-end")
        records = [json.loads(line) for line in lines.splitlines()]
        records.sort(key=lambda record: (record["partition"], record["offset"]))
        for record in records:
            headers = [
                {name: header.get(name) for name in ("name", "value")}
                for header in record["headers"]
            ]
            fields = [
                topic,
                *(record.get(name) for name in ("partition", "offset", "key", "value")),
                json.dumps(headers, ensure_ascii=False),
                record.get("timestamp_ms"),
            ]
            yield " ".join(map(str, fields))
    file = cluster.folder / "file"
    cluster.command("consume", "files", "--from=earliest", "--until-end", f"--output-file={file}")
    yield hashlib.sha256(file.read_bytes()).hexdigest()


def queue_fields(path: str, value: object) -> Rows:
    if isinstance(value, dict):
        for key in sorted(value):
            yield from queue_fields(f"{path}.{key}", value[key])
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from queue_fields(f"{path}.{index}", item)
    elif QUEUE_FIELDS.search(path.rpartition(".")[2]):
        yield f"{path} {value}"


def string_fields(cluster: Cluster, command: str, names: str) -> list[str]:
    """Returns `"name": "value"` for each field whose name matches, at any depth."""
    return re.findall(f'"(?:{names})": *"[^"]*"', cluster.json_text(command))


def read_queues(cluster: Cluster) -> Rows:
    for queue in "jobs", "dead", "ordered", "prio":
        yield from queue_fields(queue, cluster.json(f"queue describe {queue}"))
    yield from string_fields(cluster, "queue peek ordered", "body")


def read_names(cluster: Cluster) -> Rows:
    for command, names in [
        ("exchange bindings orders", "(?:queue|key|filter|exchange)[a-z_]*"),
        ("subscription list", "name|subscription|pattern"),
        ("topic list", "name|topic"),
    ]:
        yield from sorted(string_fields(cluster, command, names))


def read_bindings(cluster: Cluster) -> Rows:
    yield from flatten("bindings", cluster.json("exchange bindings orders"))


def read_messages(cluster: Cluster) -> Rows:
    for queue in "jobs", "ordered", "prio":
        yield from flatten(f"peek.{queue}", cluster.json(f"queue peek {queue}"))


def read_last_writes(cluster: Cluster) -> Rows:
    """These messages were sent after the backup, just before the nodes were killed."""
    yield from flatten("last", cluster.json("queue peek last"))
