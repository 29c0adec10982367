"""Scenarios that write each resource of the management API and read it back.

Declarative tools such as Terraform compare the two, including empty values, order and types.

The scenarios avoid the differences that the manual lists: `durable` is true if it is omitted, a
queue's `type` is obeyed, a virtual host keeps omitted fields, and Kontiki accepts some requests
that RabbitMQ refuses.
"""

import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from _management import shape
from _scenario import Session, announced_scenario
from pika.exceptions import ChannelClosedByBroker

Observations = Iterator[tuple[str, Any]]

TYPED = {"int": 1, "big": 2**40, "float": 1.5, "whole": 2.0, "flag": True, "digits": "1"}
NESTED = {"empty": "", "list": ["b", "a", 1], "none": [], "table": {"a": {"b": 1}}}
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
PASSWORD = {"password": "long enough"}
NAMES = ["b", "B", "a b", "a/b", "a@b:c", "a.b", "a_b", "é"]


def picked(value: Any, fields: str) -> Any:
    """Returns fields of an object, or of each in a list, as JSON, in which 1 is not true."""
    if isinstance(value, list):
        return [picked(item, fields) for item in value]
    # RabbitMQ adds the default type to the arguments of a queue.
    if value.get("arguments", {}).get("x-queue-type") in ("classic", "undefined"):
        del value["arguments"]["x-queue-type"]
    names = [name for name in fields.split() if name in value]
    return {name: json.dumps(value[name], sort_keys=True) for name in names}


def read(session: Session, path: str, fields: str) -> Any:
    status, body = session.api("GET", path)
    return picked(body, fields) if status == 200 else status


def put(session: Session, path: str, body: Any, fields: str, source: str = "") -> Any:
    """Returns the status of a write, and what its path or `source` then returns."""
    status = session.api("PUT", path, body)[0]
    return {
        "status": status if status < 400 else "refused",
        "read": read(session, source or path, fields),
    }


def delete(session: Session, path: str, source: str = "") -> Any:
    """Returns the statuses of a deletion, a read, and a second deletion."""
    calls = [("DELETE", path), ("GET", source or path), ("DELETE", path)]
    return [session.api(*call)[0] for call in calls]


def exported(session: Session, kind: str, fields: str) -> Any:
    """Returns the exported items of the scenario's virtual host, whose order is unspecified."""
    items = session.api("GET", "definitions")[1][kind]
    own = [item for item in items if session.host in (item.get("vhost"), item.get("name"))]
    return sorted(picked(own, fields), key=str)


@announced_scenario
def written_queues_read_back(session: Session) -> Observations:
    fields, own = "name vhost type durable auto_delete arguments", f"queues/{session.host}"
    bodies: dict[str, Any] = {
        "empty": {"durable": False},
        "terraform": {"type": "", "durable": True, "auto_delete": False, "arguments": {}},
        "undefined": {"type": "undefined", "durable": True},
        "no-list": {"durable": True, "arguments": []},
        "transient": {"durable": False, "auto_delete": True},
        "texts": {"durable": "true", "auto_delete": "false"},
        "typed": {"durable": True, "arguments": TYPED},
        "nested": {"durable": True, "arguments": NESTED},
        "zero": {"durable": True, "arguments": {"x-max-length": 0, "x-message-ttl": 0}},
        "default-exchange": {"durable": True, "arguments": {"x-dead-letter-exchange": ""}},
    }
    for kind in "classic", "quorum", "stream", "undefined", "":
        bodies[f"argument-{kind}"] = {"durable": True, "arguments": {"x-queue-type": kind}}
    for name, body in bodies.items():
        yield name, put(session, f"{own}/{name}", body, fields)
        yield f"{name} again", session.api("PUT", f"{own}/{name}", body)[0]
    yield "list", read(session, f"{own}?sort=name", fields)
    yield "export", exported(session, "queues", fields.replace("type ", ""))
    yield "delete", delete(session, f"{own}/empty")


@announced_scenario
def written_names_read_back_in_order(session: Session) -> Observations:
    host = session.host
    for kind, body in [
        ("queues", {"durable": True, "arguments": {"x-queue-type": "stream"}}),
        ("exchanges", {"type": "topic"}),
        ("policies", {"pattern": "x", "definition": {"max-length": 1}}),
    ]:
        for name in NAMES:
            path = f"{kind}/{host}/{quote(name, safe='')}"
            yield f"{kind} {name}", put(session, path, body, "name")
        for query in "", "sort=name", "sort=name&sort_reverse=true":
            names = [item["name"] for item in session.api("GET", f"{kind}/{host}?{query}")[1]]
            yield f"{kind} {query}", [name for name in names if name in NAMES]
    yield "page", session.api("GET", f"queues/{host}?page=2&page_size=3&columns=name")[1]


@announced_scenario
def written_exchanges_read_back(session: Session) -> Observations:
    fields = "name vhost type durable auto_delete internal arguments"
    own = f"exchanges/{session.host}"
    bodies: dict[str, Any] = {
        "empty": {},
        "no-type": {"type": ""},
        "plain": {"type": "topic"},
        "terraform": {"type": "fanout", "durable": False, "arguments": {}},
        "no-list": {"type": "direct", "arguments": []},
        "texts": {"type": "headers", "durable": "false", "internal": "true"},
        "flags": {"type": "direct", "auto_delete": True, "internal": True},
        "typed": {"type": "direct", "arguments": TYPED},
        "nested": {"type": "direct", "arguments": NESTED},
        "alternate": {"type": "direct", "arguments": {"alternate-exchange": ""}},
    }
    for name, given in bodies.items():
        body = {"durable": True} | given
        yield name, put(session, f"{own}/{name}", body, fields)
        yield f"{name} again", session.api("PUT", f"{own}/{name}", body)[0]
    yield "export", exported(session, "exchanges", fields)
    yield "delete", delete(session, f"{own}/plain")


@announced_scenario
def written_bindings_read_back(session: Session) -> Observations:
    fields = "vhost source destination destination_type routing_key arguments"
    host = session.host
    bodies: dict[str, Any] = {
        "empty": {},
        "terraform": {"routing_key": "", "arguments": {}, "properties_key": ""},
        "no-list": {"routing_key": "k", "arguments": []},
        "pattern": {"routing_key": "a.*.#"},
        "escaped": {"routing_key": "a b/c~d%e_é+-"},
        "tilde": {"routing_key": "~"},
        "typed": {"routing_key": "k", "arguments": TYPED},
        "nested": {"arguments": NESTED},
    }
    for name, body in bodies.items():
        session.declare(name)
        session.channel.exchange_declare(name)
        for kind in "q", "e":
            path = f"bindings/{host}/e/amq.topic/{kind}/{name}"
            status = session.api("POST", path, body)[0]
            # The key of a binding with arguments contains a hash, which is opaque.
            shown = fields if body.get("arguments") else f"{fields} properties_key"
            yield f"{name} {kind}", {"status": status, "read": read(session, path, shown)}
            for binding in session.api("GET", path)[1]:
                one = f"{path}/{quote(binding['properties_key'], safe='')}"
                yield f"{name} {kind} by key", read(session, one, shown)
                yield f"{name} {kind} delete", delete(session, one)
    for key in "b", "a", "c":
        session.channel.queue_bind("empty", "amq.direct", key)
    for path in [
        f"bindings/{host}/e/amq.direct/q/empty",
        f"queues/{host}/empty/bindings",
        f"exchanges/{host}/amq.direct/bindings/source",
        f"bindings/{host}",
    ]:
        yield path, read(session, path, "source destination routing_key")
    yield "export", exported(session, "bindings", fields)


@announced_scenario
def written_policies_read_back(session: Session) -> Observations:
    fields, limit = "name vhost pattern apply-to priority definition", {"max-length": 1}
    plain = {"pattern": "^a", "definition": limit}
    bodies: dict[str, Any] = {
        "plain": plain,
        "no-pattern": plain | {"pattern": ""},
        "no-target": plain | {"apply-to": ""},
        "negative": plain | {"apply-to": "queues", "priority": -1},
        "text-priority": plain | {"priority": "1"},
        "text-limit": plain | {"definition": {"max-length": "1"}},
        "no-definition": plain | {"definition": {}},
        "zero": plain | {"definition": {"max-length": 0, "message-ttl": 0}},
        "terraform": plain | {"vhost": "", "name": "", "apply-to": "all", "priority": 0},
        "default-exchange": plain | {"definition": {"dead-letter-exchange": ""}},
    }
    for kind in "policies", "operator-policies":
        own = f"{kind}/{session.host}"
        for name, body in bodies.items():
            yield f"{kind} {name}", put(session, f"{own}/{name}", body, fields)
        yield f"{kind} again", put(session, f"{own}/plain", plain | {"priority": 2}, fields)
        yield f"{kind} list", read(session, own, "name")
        yield f"{kind} delete", delete(session, f"{own}/zero")
    yield "export", exported(session, "policies", fields)
    yield "operator export", exported(session, "parameters", "component name value")


@announced_scenario
def written_virtual_hosts_read_back(session: Session) -> Observations:
    fields = "name description tags default_queue_type tracing metadata"
    bodies: dict[str, Any] = {
        "empty": {},
        "blank": {"description": "", "tags": "", "tracing": False},
        "undefined": {"default_queue_type": "undefined"},
        "text": {"description": "Shop", "tags": "b, a", "default_queue_type": "quorum"},
        "list": {"tags": ["b", "a", "b"]},
        "no-list": {"tags": []},
        "null": {"tags": None},
        "tracing": {"tracing": True},
    }
    for name, body in bodies.items():
        path = f"vhosts/{session.host}-{name}"
        yield name, put(session, path, body, fields)
        session.api("PUT", path, bodies["text"])
        change = {"description": "", **body, "tags": body.get("tags") or []}
        change["default_queue_type"] = "classic"
        yield f"{name} as a change", put(session, path, change, fields)
        yield f"{name} delete", delete(session, path)
    own = f"vhosts/{session.host}"
    for method in "POST", "DELETE":
        status = session.api(method, f"{own}/deletion/protection")[0]
        yield method, (status, read(session, own, "protected_from_deletion metadata"))
    yield "export", exported(session, "vhosts", "name description tags metadata")


@announced_scenario
def written_users_read_back(session: Session) -> Observations:
    bodies: dict[str, Any] = {
        "blank": PASSWORD | {"tags": ""},
        "no-list": PASSWORD | {"tags": []},
        "text": PASSWORD | {"tags": "monitoring, management"},
        "list": PASSWORD | {"tags": ["policymaker", "own", "administrator"]},
        "twice": PASSWORD | {"tags": ["monitoring", "monitoring"]},
        "no-password": {"password_hash": "", "tags": "management"},
        "only-tags": {"tags": "management"},
    }
    for name, body in bodies.items():
        path = f"users/{session.host}-{name}"
        yield name, put(session, path, body, "name tags limits")
        yield f"{name} changed", put(session, path, {"tags": "b,a"}, "tags")
        yield f"{name} delete", delete(session, path)


@announced_scenario
def written_permissions_read_back(session: Session) -> Observations:
    host, fields = session.host, "user vhost exchange configure write read"
    session.api("PUT", f"users/{host}", PASSWORD | {"tags": ""})
    path, topic = f"permissions/{host}/{host}", f"topic-permissions/{host}/{host}"
    for name, body in {
        "all": ALL,
        "blank": dict.fromkeys(ALL, ""),
        "mixed": {"configure": "^$", "write": r"^a\.", "read": ""},
        "missing": {"write": ".*"},
    }.items():
        yield name, put(session, path, body, fields)
    yield "no host", put(session, f"permissions/nowhere/{host}", ALL, fields)
    yield "no user", session.api("PUT", f"permissions/{host}/nobody", ALL)
    unknown = {"permissions": [ALL | {"vhost": host, "user": "nobody"}]}
    yield "import without user", session.api("POST", "definitions", unknown)[0]
    yield "no topic permission", read(session, topic, fields)
    everything = {"write": ".*", "read": ".*"}
    for name, body in {
        "topic": everything | {"exchange": "logs"},
        "second": everything | {"exchange": "amq.topic"},
        "changed": {"exchange": "logs", "write": "^.*", "read": "^.*$"},
        "default": everything | {"exchange": ""},
    }.items():
        yield name, put(session, topic, body, fields)
    body = everything | {"exchange": "logs"}
    yield "topic no user", put(session, f"topic-permissions/{host}/nobody", body, fields)
    yield "topic no host", put(session, f"topic-permissions/nowhere/{host}", body, fields)
    for source in f"users/{host}/", f"vhosts/{host}/", "":
        yield f"listed at /{source}", read(session, f"{source}topic-permissions", fields)
    yield "of user", read(session, f"users/{host}/permissions", fields)
    yield "export", exported(session, "topic_permissions", fields)
    yield "delete one", delete(session, f"{topic}/logs", topic)
    yield "left", read(session, topic, fields)
    yield "delete", delete(session, path)
    yield "left without a permission", read(session, topic, fields)
    yield "delete all", delete(session, topic)
    imported = {"topic_permissions": [body | {"vhost": host, "user": host}]}
    yield "import", (session.api("POST", "definitions", imported)[0], read(session, topic, fields))
    session.api("DELETE", f"users/{host}")
    yield "deleted with the user", read(session, "topic-permissions", fields)


@announced_scenario
def written_limits_read_back(session: Session) -> Observations:
    host, fields = session.host, "vhost user value"
    session.api("PUT", f"users/{host}", PASSWORD | {"tags": ""})
    for kind, names in [
        ("vhost-limits", ["max-queues", "max-connections"]),
        ("user-limits", ["max-connections", "max-channels"]),
    ]:
        own = f"{kind}/{host}"
        yield f"{kind} none", read(session, own, fields)
        for name in names:
            for value in [-1] if name == "max-channels" else [5, -1]:
                body = {"value": value}
                yield f"{kind} {name} {value}", put(session, f"{own}/{name}", body, fields, own)
        for name in names:
            yield f"{kind} {name} delete", delete(session, f"{own}/{name}", own)
            yield f"{kind} {name} left", read(session, own, fields)
    session.api("DELETE", f"users/{host}")


@announced_scenario
def written_parameters_read_back(session: Session) -> Observations:
    host, fields = session.host, "name vhost component value"
    for name, value in (TYPED | NESTED | {"null": None}).items():
        path = f"global-parameters/{host}-{name}"
        yield name, put(session, path, {"name": name, "value": value}, fields)
        yield f"{name} again", session.api("PUT", path, {"value": value})[0]
        yield f"{name} delete", delete(session, path)
    yield "cluster name", put(session, "cluster-name", {"name": "shop"}, "name")
    yield "as a parameter", read(session, "global-parameters/cluster_name", fields)
    policy = {"pattern": "", "definition": {"max-length": 1}, "priority": 0, "apply-to": "all"}
    for path, value in [
        (f"parameters/vhost-limits/{host}/limits", {"max-queues": 5}),
        (f"parameters/operator_policy/{host}/p", policy),
    ]:
        for turn in "new", "again":
            yield f"{path} {turn}", put(session, path, {"value": value}, fields)
        yield f"{path} delete", delete(session, path)


@announced_scenario
def node_memory_has_the_fields_that_tools_read(session: Session) -> Observations:
    node = session.api("GET", "overview")[1]["node"]
    yield "memory", shape(session.api("GET", f"nodes/{node}/memory")[1])


@announced_scenario
def redeclarations_compare_the_same_arguments(session: Session) -> Observations:
    values: dict[str, Any] = {
        "consumer-timeout": 60_000,
        "consumer-disconnected-timeout": 60_000,
        "dead-letter-exchange": "x",
        "dead-letter-strategy": "at-most-once",
        "delayed-retry-max": 1_000,
        "delayed-retry-min": 1_000,
        "delayed-retry-type": "all",
        "delivery-limit": 5,
        "expires": 600_000,
        "initial-cluster-size": 1,
        "max-age": "1D",
        "max-length": 5,
        "max-length-bytes": 5_000,
        "max-priority": 5,
        "message-ttl": 5_000,
        "overflow": "reject-publish",
        "queue-leader-locator": "balanced",
        "queue-mode": "lazy",
        "queue-version": 2,
        "quorum-initial-group-size": 1,
        "single-active-consumer": True,
        "stream-filter-size-bytes": 32,
        "stream-max-segment-size-bytes": 5_000,
    }
    for kind in "classic", "quorum", "stream":
        plain = {"x-queue-type": kind}
        session.declare(kind, plain)
        for name, value in values.items():
            try:
                session.declare(kind, plain | {f"x-{name}": value})
                yield f"{kind} {name}", "accepted"
            except ChannelClosedByBroker as error:
                session.channel = session.connections[0].channel()
                yield f"{kind} {name}", "inequivalent arg" in error.reply_text
