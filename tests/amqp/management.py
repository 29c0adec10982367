"""The management API, beside a pika client on another node.

Arguments: the addresses of AMQP, and those of the management API.
"""

import json
from functools import partial
from typing import Any
from urllib.parse import quote
from urllib.request import ProxyHandler, Request, build_opener

import pika
from _api import AMQP, MANAGEMENT, api, connect, eventually, run


def publish(host: str, exchange: str, key: str, payload: str, **properties: Any) -> Any:
    body = {
        "routing_key": key,
        "payload": payload,
        "payload_encoding": "string",
        "properties": properties,
    }
    return api("POST", f"exchanges/{host}/{exchange}/publish", body)["routed"]


def get(host: str, queue: str, mode: str = "ack_requeue_false") -> Any:
    body = {"count": 10, "ackmode": mode, "encoding": "auto"}
    return api("POST", f"queues/{host}/{queue}/get", body)


def request(node: str, path: str, form: bytes | None = None) -> Any:
    headers = {
        "Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=",  # guest:guest
        "Content-Type": "multipart/form-data; boundary=b",
    }
    sent = Request(f"http://{node}/api/{path}", form, headers)
    with build_opener(ProxyHandler({})).open(sent, timeout=60) as response:
        return json.loads(response.read() or "null")


def closed_by_node(connection: Any) -> Any:
    try:
        connection.sleep(40)
    except pika.exceptions.ConnectionClosedByBroker as closed:
        return closed
    raise AssertionError("the connection stayed open")


def health(host: str) -> None:
    port = AMQP[0].rsplit(":", 1)[1]
    checks = [
        "alarms",
        "local-alarms",
        "virtual-hosts",
        "protocol-listener/amqp091",
        f"port-listener/{port}",
        "certificate-expiration/1/months",
    ]
    for check in checks:
        assert api("GET", f"health/checks/{check}")["status"] == "ok"
    for check in ["port-listener/1", "protocol-listener/mqtt"]:
        assert api("GET", f"health/checks/{check}", status=503)["status"] == "failed"
    assert api("GET", f"aliveness-test/{host}") == {"status": "ok"}
    assert api("GET", "whoami")["tags"] == ["administrator"]
    assert api("GET", f"nodes/{api('GET', 'overview')['node']}")["running"]
    assert len(api("GET", "nodes")) == len(AMQP)


def declarations(host: str) -> None:
    name = quote("a/b é", safe="")
    for path in [f"queues/{host}/{name}", f"exchanges/{host}/{name}"]:
        body = {"type": "topic"} if path.startswith("exchanges") else {}
        api("GET", path, status=404)
        api("PUT", path, body | {"durable": "true"}, 201)
        api("PUT", path, body | {"durable": True}, 204)
        assert "inequivalent" in api("PUT", path, body | {"durable": False}, 400)["reason"]
        assert api("GET", f"{path}?columns=name") == {"name": "a/b é"}
    between = f"bindings/{host}/e/{name}/q/{name}"
    for key, arguments in [("", {}), ("a.#", {}), ("a.#", {"n": 1})]:
        api("POST", between, {"routing_key": key, "arguments": arguments}, 201)
    assert len(api("GET", f"queues/{host}/{name}/bindings")) == 4
    for binding in api("GET", f"exchanges/{host}/{name}/bindings/source"):
        path = f"{between}/{quote(binding['properties_key'], safe='')}"
        assert api("GET", path) == binding
        api("DELETE", path, status=204)
    assert api("GET", between) == []
    for status in [204, 404]:
        api("DELETE", f"queues/{host}/{name}", status=status)
        api("DELETE", f"exchanges/{host}/{name}", status=status)
    api("GET", "queues/no-such-host", status=404)


def messages(host: str) -> None:
    channel = connect(host).channel()
    channel.confirm_delivery()
    channel.queue_declare("q")
    properties = {"priority": 3, "type": "t", "headers": {"n": 1, "list": [True, "a"]}}
    assert publish(host, "amq.default", "q", "é", **properties)
    assert not publish(host, "amq.direct", "q", "lost")
    channel.basic_publish("", "q", b"\xff")
    first, second = get(host, "q", "ack_requeue_true")
    assert (first["payload"], first["properties"]) == ("é", properties), first
    assert (first["message_count"], first["redelivered"]) == (1, False)
    assert (second["payload"], second["payload_encoding"]) == ("/w==", "base64")
    eventually(lambda: api("GET", f"queues/{host}")[0].get("messages_ready") == 2)
    method, read, _ = channel.basic_get("q", auto_ack=True)
    assert method.redelivered and read.headers == properties["headers"]
    api("DELETE", f"queues/{host}/q?if-empty=true", status=400)
    api("DELETE", f"queues/{host}/q/contents", status=204)
    assert get(host, "q") == []


def policies(host: str) -> None:
    def kept(queue: str) -> int:
        for number in range(5):
            publish(host, "amq.default", queue, str(number))
        return len(get(host, queue))

    def policy(path: str, pattern: str, length: int, priority: int = 0) -> None:
        body = {
            "pattern": pattern,
            "definition": {"max-length": length},
            "priority": priority,
            "apply-to": "queues",
        }
        api("PUT", path, body, 201)

    api("PUT", f"queues/{host}/old", {})
    policy(f"policies/{host}/low", r"^\w+$(?<!free)", 3)
    api("PUT", f"queues/{host}/new", {"arguments": {"x-max-length": 2}})
    api("PUT", f"queues/{host}/free", {})
    assert [kept("old"), kept("new"), kept("free")] == [3, 2, 5]
    policy(f"policies/{host}/high", "old", 4, priority=1)
    policy(f"operator-policies/{host}/cap", "new", 1)
    assert [kept("old"), kept("new")] == [4, 1]
    for path in ["policies/{}/low", "policies/{}/high", "operator-policies/{}/cap"]:
        api("DELETE", path.format(host), status=204)
    assert [kept("old"), kept("new")] == [5, 2]
    api("POST", f"bindings/{host}/e/amq.fanout/q/free", {})
    rest = {"pattern": "direct", "definition": {"alternate-exchange": "amq.fanout"}}
    api("PUT", f"policies/{host}/rest", rest)
    assert publish(host, "amq.direct", "k", "")
    for definition in [{"max-length": "1"}, {"no-such-key": 1}]:
        api("PUT", f"policies/{host}/bad", rest | {"definition": definition}, 400)


def connections(host: str) -> None:
    connection = connect(host)
    channel = connection.channel()
    channel.queue_declare("q")
    channel.basic_qos(prefetch_count=7)
    channel.basic_consume("q", print, consumer_tag="tag")
    [consumer] = eventually(lambda: api("GET", f"consumers/{host}"))
    assert (consumer["consumer_tag"], consumer["prefetch_count"]) == ("tag", 7)
    assert (consumer["active"], consumer["consumer_timeout"]) == (True, 1_800_000)
    [listed] = eventually(lambda: api("GET", f"vhosts/{host}/connections"))
    path = f"connections/{quote(listed['name'], safe='')}"
    assert eventually(lambda: api("GET", f"{path}/channels"))[0]["number"] == 1
    api("DELETE", path, status=204)
    closed = closed_by_node(connection)
    assert closed.reply_code == 320 and "management" in closed.reply_text


def consumers(host: str) -> None:
    channel = connect(host).channel()
    channel.basic_qos(prefetch_count=1)
    channel.queue_declare("q", arguments={"x-single-active-consumer": True})
    channel.queue_declare("s", durable=True, arguments={"x-queue-type": "stream"})
    for queue in ["q", "q", "s"]:
        channel.basic_consume(queue, print)

    def statuses() -> list[str]:
        return sorted(one["activity_status"] for one in api("GET", f"consumers/{host}"))

    eventually(lambda: statuses() == ["single_active", "up", "waiting"])
    assert api("GET", f"queues/{host}/s")["consumers"] == 1
    assert api("GET", f"queues/{host}")[1]["consumers"] == 1


def rates(host: str) -> None:
    channel = connect(host).channel()
    channel.confirm_delivery()
    channel.queue_declare("jobs")
    scaler = f"queues/{host}?page=1&use_regex=true&pagination=false&name=^j&page_size=9"

    def has_rates(node: str) -> bool:
        channel.basic_publish("", "jobs", b"")
        channel.basic_ack(eventually(lambda: channel.basic_get("jobs")[0]).delivery_tag)
        views = [request(node, path) for path in [f"queues/{host}/jobs", "overview"]]
        return all(
            view["message_stats"][f"{name}_details"]["rate"] > 0
            for view in views + request(node, scaler)["items"]
            for name in ["publish", "deliver_get", "ack"]
        )

    for node in MANAGEMENT:
        eventually(partial(has_rates, node))
    path = f"queues/{host}/jobs"
    eventually(lambda: not api("GET", path)["message_stats"]["publish_details"]["rate"])


def virtual_hosts(host: str) -> None:
    connection = connect(host)
    for limit in ["max-queues", "max-connections"]:
        api("PUT", f"vhost-limits/{host}/{limit}", {"value": 1}, 204)
    api("PUT", f"queues/{host}/one", {})
    assert "limit" in api("PUT", f"queues/{host}/two", {}, 400)["reason"]
    try:
        connect(host)
    except pika.exceptions.AMQPConnectionError as error:
        assert "connection limit" in repr(error)
    else:
        raise AssertionError("a second connection was let in")
    api("DELETE", f"vhosts/{host}")
    assert closed_by_node(connection).reply_code == 320
    api("PUT", f"vhosts/{host}", {}, 201)
    assert api("GET", f"queues/{host}") == api("GET", f"vhost-limits/{host}") == []


def definitions(host: str) -> None:
    api("PUT", f"queues/{host}/q", {"durable": True, "arguments": {"x-max-length": 9}})
    api("PUT", f"exchanges/{host}/x", {"type": "headers", "durable": True})
    api("POST", f"bindings/{host}/e/x/q/q", {"arguments": {"n": 1}})
    exported = api("GET", f"definitions/{host}")
    api("DELETE", f"vhosts/{host}")
    api("PUT", f"vhosts/{host}", {})
    api("POST", f"definitions/{host}", exported)
    assert api("GET", f"definitions/{host}") == exported
    assert publish(host, "x", "", "", headers={"n": 1})
    api("DELETE", f"queues/{host}/q")
    part = 'Content-Disposition: form-data; name="file"; filename="definitions.json"'
    form = f"--b\r\n{part}\r\n\r\n{json.dumps(exported)}\r\n--b--\r\n"
    request(MANAGEMENT[-1], f"definitions/{host}", form.encode())
    assert api("GET", f"definitions/{host}") == exported


run(
    health,
    declarations,
    messages,
    policies,
    connections,
    consumers,
    rates,
    virtual_hosts,
    definitions,
)
