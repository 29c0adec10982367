"""The names and types of the JSON fields of the command line and the console's API.

A release's fields.txt has a paragraph for each request, in the order of execution. Its
first line is `kontiki COMMAND` or `GET PATH`, and each further line is `FIELD TYPE`.
The prefix `once` marks a command that changes data, so that it cannot be repeated.
Standard input follows `<<<`. $RECEIPT is the last receipt that a command printed, and
$TRANSACTION is the id of the prepared transaction.
"""

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from string import Template

import _amqp
import _kafka
from _cluster import TIMEOUT_S, Cluster

TYPES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "boolean",
    int: "number",
    float: "number",
    type(None): "null",
}
# The items of these collections depend on the machine and on timing.
TRANSIENT = re.compile(
    r"\.(attention|problems|silent|nodes\[\]\.notes|series\.\w+)\[\]|\.protocols\."
)
# The fields that the changelog lists as deleted, by the start of their request.
DELETED = {
    "": re.compile(r"\$\.access\.(certificate_administrators|token_split_roles) "),
    "kontiki config print": re.compile(r"\$\.amqp\.linger_ms "),
    "GET /api/access/check?": re.compile(r"\$\.(basis|role|rule)\b"),
}


def fields(value: object, path: str = "$") -> Iterator[str]:
    """Yields the path and type of each value. The items of an array share one path."""
    yield f"{path} {TYPES[type(value)]}"
    if isinstance(value, dict):
        for name, item in value.items():
            yield from fields(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")


def missing(released: list[str], current: set[str]) -> list[str]:
    """Lists the removed and changed fields. A field that was null may have any type.

    >>> old = list(fields({"a": [{"b": 1}], "c": None}))
    >>> missing(old, set(fields({"a": [{"b": 2, "added": 3}], "c": "known"})))
    []
    >>> missing(old, set(fields({"a": [{"b": "1"}]})))
    ['$.a[].b number', '$.c null']
    """
    accepted = current | {f"{line.rpartition(' ')[0]} null" for line in current}
    return [line for line in released if line not in accepted]


def observe(cluster: Cluster, request: str, variables: dict[str, str]) -> set[str]:
    request = Template(request).substitute(variables)
    kind, _, target = request.removeprefix("once ").partition(" ")
    if target == "/api/queue/consumers?name=work":
        # A polling consumer is listed only for a minute, which a slow machine has used up by now.
        cluster.run("queue", "receive", "work", "--consumer", "worker")
    if kind == "GET":
        documents = [cluster.get(cluster.port("http"), target)]
    elif target == "cluster health":
        # The exit status depends on the machine, for example on its free disk space.
        documents = [json.loads(cluster.run(*target.split(), "--output=json").stdout)]
    else:
        command, _, data = target.partition(" <<< ")
        documents = cluster.documents(command, data)
    if receipt := re.search('"receipt": "([^"]+)"', json.dumps(documents)):
        variables["RECEIPT"] = receipt[1]
    return {line for document in documents for line in fields(document)}


def requests(cluster: Cluster) -> Iterator[list[str]]:
    # The lists of connections and of group members need an item.
    with _amqp.open_channel(cluster), _kafka.member(cluster, "live"):
        for paragraph in cluster.fixture("fields.txt").split("\n\n"):
            yield paragraph.splitlines()


def check(cluster: Cluster) -> list[str]:
    """Returns a line for each released field that is missing or has another type."""
    problems = []
    variables = {"TRANSACTION": cluster.fixture("transaction")}
    for request, *lines in requests(cluster):
        deleted = [it for start, it in DELETED.items() if request.startswith(start)]
        released = [line for line in lines if not any(it.match(line) for it in deleted)]
        deadline = time.monotonic() + TIMEOUT_S
        # Statistics are null or absent until the nodes have sampled them.
        while released := missing(released, observe(cluster, request, variables)):
            if request.startswith("once ") or time.monotonic() > deadline:
                break
            time.sleep(0.2)
        problems += [f"- {request}: {line}" for line in released]
    return problems


def record(cluster: Cluster, path: Path) -> None:
    paragraphs = []
    variables = {"TRANSACTION": cluster.fixture("transaction")}
    for request, *_ in requests(cluster):
        lines = sorted(observe(cluster, request, variables))
        stable = [line for line in lines if not TRANSIENT.search(line)]
        paragraphs.append("\n".join([request, *stable]))
    path.write_text("\n\n".join(paragraphs) + "\n", encoding="utf-8")
