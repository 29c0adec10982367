"""Scenarios for policies, statistics and definitions in the management API."""

import json
import time

from _scenario import announced_scenario, scenario

NAMES = ["orders.new", "orders.dlq", "orders.dlq.old", "jobs", "jobs_error", "amqx"]
PATTERNS = [
    r"^orders\.(?!dlq).*",
    r"^(?!amq\.|jobs).*",
    r"^(?!.*\.dlq$).*$",
    r"^((?!dlq).)*$",
    r"^(?=.*o)(?=.*new)",
    r".*(?<!_error)$",
    r"(?<=orders\.)dlq",
    r"(?i)^JOBS(?!_)",
    r"(?!",
]
RATES = ["publish", "deliver_get", "ack"]
# The fields that NServiceBus, KEDA and rabbitmqadmin v2 read.
OVERVIEW = """cluster_name node erlang_full_version erlang_version rabbitmq_version
product_name product_version management_version disable_stats rates_mode cluster_tags
node_tags statistics_db_event_queue message_stats listeners""".split()
OVERVIEW_OBJECTS = ["object_totals", "queue_totals"]
FLAGS = [
    "stream_queue",
    "quorum_queue",
    "implicit_default_bindings",
    "virtual_host_metadata",
]
FLAG_FIELDS = ["name", "state", "desc", "doc_url", "stability", "provided_by"]


def shape(value):
    """Replaces each value with the name of its JSON type."""
    if isinstance(value, dict):
        return {name: shape(field) for name, field in value.items()}
    return "number" if type(value) in (int, float) else type(value).__name__


@scenario
def policy_patterns_have_lookaround(session):
    for name in NAMES:
        session.declare(name)
    for at, pattern in enumerate(PATTERNS):
        # A publish shows the policy in effect. RabbitMQ's listing lags behind it.
        definition = {"max-length": 1}
        policy = {"pattern": pattern, "apply-to": "queues", "definition": definition}
        status, _ = session.api("PUT", f"policies/{session.host}/p{at}", policy)
        session.wait_quietly()
        for name in NAMES:
            session.publish(name, 2)
        limited = [name for name in NAMES if session.length(name) == 1]
        yield pattern, (status, limited)
        session.api("DELETE", f"policies/{session.host}/p{at}")
        for name in NAMES:
            session.channel.queue_purge(name)


@scenario
def message_rates_are_reported(session):
    session.declare("q")
    session.channel.queue_bind("q", "amq.direct", "q")
    listing = f"queues/{session.host}?page=1&use_regex=true&name=%5Eq%24"
    paths = [f"queues/{session.host}/q", listing, "overview"]
    seen, turns = {path: set() for path in paths}, 0

    def statistics(path):
        body = session.api("GET", path)[1]
        return body.get("items", [body])[0].get("message_stats", {})

    def has_all_rates():
        nonlocal turns
        session.publish("q", exchange="amq.direct")
        session.channel.basic_nack(session.get("q")[0].delivery_tag)
        session.channel.basic_ack(session.get("q")[0].delivery_tag)
        turns += 1
        time.sleep(0.2)
        for path in paths:
            found = statistics(path)
            rates = {name: found.get(f"{name}_details", {}) for name in RATES}
            seen[path] |= {name for name in RATES if rates[name].get("rate", 0) > 0}
        return all(len(names) == len(RATES) for names in seen.values())

    def counts():
        found = statistics(f"queues/{session.host}/q")
        return [found.get(name, 0) / turns for name in RATES]

    session.until(has_all_rates, 20)
    yield "positive rates", {path: sorted(names) for path, names in seen.items()}
    session.until(lambda: counts() == [1, 2, 1])
    yield "counts per turn", dict(zip(RATES, counts(), strict=True))


@announced_scenario
def overview_has_the_fields_that_tools_read(session):
    session.declare("q")
    session.until(lambda: session.api("GET", "overview")[1]["queue_totals"])
    overview = session.api("GET", "overview")[1]
    yield "fields", {name: type(overview.get(name)).__name__ for name in OVERVIEW}
    yield "objects", {name: shape(overview.get(name)) for name in OVERVIEW_OBJECTS}
    churn = overview.get("churn_rates", {})
    yield "churn totals", {name for name in churn if not name.endswith("_details")}
    yield "disable_stats", overview.get("disable_stats")


@scenario
def feature_flags_are_enabled(session):
    flags = {flag["name"]: flag for flag in session.api("GET", "feature-flags")[1]}
    for name in FLAGS:
        flag = flags.get(name, {})
        yield name, {field: shape(flag.get(field)) for field in FLAG_FIELDS}
        yield f"{name} state", flag.get("state")


def definitions(name, host=None, **changes):
    """Returns definitions of a queue, an exchange, their binding and a policy."""
    common = {"name": name, "durable": True, "auto_delete": False, "arguments": {}}
    binding = {"source": name, "destination": name, "destination_type": "queue"}
    policy = {"name": name, "pattern": f"^{name}$", "definition": {"max-length": 1}}
    items = {
        "queues": common,
        "exchanges": common | {"type": "fanout", "internal": False},
        "bindings": binding | {"routing_key": "", "arguments": {}},
        "policies": policy | {"apply-to": "queues", "priority": 0},
    }
    place = {"vhost": host} if host else {}
    changed = {kind: item | place | changes.get(kind, {}) for kind, item in items.items()}
    return {
        kind: [{name: value for name, value in item.items() if value is not None}]
        for kind, item in changed.items()
    }


def form(document):
    """Returns the body and content type of a file upload, as by `curl --form`."""
    disposition = 'Content-Disposition: form-data; name="file"; filename="d.json"'
    lines = ["--part", disposition, "", json.dumps(document), "--part--", ""]
    return "\r\n".join(lines).encode(), "multipart/form-data; boundary=part"


def imported(session, name, path, *body):
    """Imports definitions, and returns whether that succeeded and what it created."""
    status, _ = session.api("POST", path, *body)
    exported = session.api("GET", f"definitions/{session.host}")[1]
    fields = {
        "queues": ["durable", "auto_delete"],
        "exchanges": ["durable", "auto_delete", "type", "internal"],
        "bindings": ["destination", "routing_key"],
        "policies": ["pattern", "definition", "apply-to", "priority"],
    }
    return {"succeeded": status < 300} | {
        kind: [
            {field: item.get(field) for field in names}
            for item in exported[kind]
            if name in (item.get("name"), item.get("source"))
        ]
        for kind, names in fields.items()
    }


@scenario
def definitions_are_accepted_in_every_form(session):
    host, own = session.host, f"definitions/{session.host}"
    utf8 = "application/json; charset=utf-8"
    defaults = {"policies": {"apply-to": None, "priority": None}}
    lists = {kind: {"arguments": []} for kind in ("queues", "exchanges", "bindings")}
    forms = {
        "cluster": ("definitions", definitions("cluster", host)),
        "host": (own, definitions("host")),
        "other-host": (own, definitions("other-host", "elsewhere")),
        "upload": ("definitions", *form(definitions("upload", host))),
        "host-upload": (own, *form(definitions("host-upload"))),
        "old-path": ("all-configuration", definitions("old-path", host)),
        "charset": (own, definitions("charset"), utf8),
        "defaults": (own, definitions("defaults", **defaults)),
        "lists": (own, definitions("lists", **lists)),
        "unknown-key": (own, definitions("unknown-key") | {"comment": "text"}),
        "empty": (own, b""),
        "invalid": (own, b"{"),
    }
    for name, request in forms.items():
        yield name, imported(session, name, *request)
    exported = session.api("GET", own)[1]
    yield "own export", imported(session, "host", own, exported)
