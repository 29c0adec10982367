"""Push links, against endpoints behind nginx with its default settings."""

import gzip
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from email.utils import formatdate
from pathlib import Path

from _endpoint import Endpoint
from _links import Cluster, Link, until
from _programs import ROOT, equal, run
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import HOST, Program, listens, reserve_ports
from push import count, create_queue, send

Headers = dict[str, str]
Response = int | tuple[int, bytes, Headers]
Respond = Callable[[str, Headers, bytes], Response]


@contextmanager
def proxied(
    folder: Path, respond: Respond, **keys: str
) -> Iterator[tuple[Cluster, Endpoint, Link]]:
    """Starts a cluster and nginx. The caller starts the endpoint and the link `a`."""
    endpoint, port = Endpoint(folder, respond), reserve_ports()
    kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{
            access_log access.log; {" ".join(f"{it}_temp_path {it};" for it in kinds)}
            server {{
                listen {HOST}:{port};
                location / {{ proxy_pass http://{HOST}:{endpoint.port}; }}
            }}
        }}""")
    program = Path(run(ROOT / "scripts/tool", "nginx").splitlines()[-1]) / "nginx"
    text = endpoint.table("a", url=f'"http://{HOST}:{port}/a"', **keys)
    with (
        Cluster(folder / "cluster", 1) as cluster,
        Program(folder / "nginx.log", program, "-p", folder, "-c", "nginx.conf") as nginx,
        Link(folder, text, cluster) as link,
    ):
        nginx.until("its port", lambda: listens(port))
        yield cluster, endpoint, link


def check_outage(folder: Path) -> None:
    """Neither a 502 nor the loss of the link uses the only attempt of a short backlog."""
    with proxied(folder, lambda *_: 204, queue='"in"') as (cluster, endpoint, link):
        create_queue(cluster, "in", "attempts_max=1")
        send(cluster, "in", ["1", "2", "3"])
        link.run().await_problem("HTTP status 502")
        until("retries", lambda: (folder / "access.log").read_text().count(" 502 ") >= 15)
        until("waiting messages", lambda: cluster.json("queue describe in")["scheduled"] == 3)
        link.restart()
        with endpoint:
            until("an empty queue", lambda: count(cluster, "in") == 0)
            link.await_idle()
        equal((sorted(endpoint.bodies("a")), count(cluster, "in.dead")), ([b"1", b"2", b"3"], 0))


def check_outage_max(folder: Path) -> None:
    with proxied(folder, lambda *_: 204, queue='"in"', outage_max='"3s"') as (cluster, _, link):
        create_queue(cluster, "in", "attempts_max=1")
        send(cluster, "in", ["1"])
        started = time.monotonic()
        link.run()
        until("a dead letter", lambda: count(cluster, "in.dead") == 1)
        assert time.monotonic() - started >= 3


def check_rejections(folder: Path) -> None:
    """A wrong secret costs four dead letters, and they keep their ids in a redrive."""
    statuses = [400, 413, 422]

    def respond(_path: str, _headers: object, body: bytes) -> int:
        return statuses[int(body) % len(statuses)]

    with proxied(folder, respond, queue='"in"') as (cluster, endpoint, link), endpoint:
        create_queue(cluster, "in", "attempts_max=1")
        send(cluster, "in", [str(n) for n in range(200)])
        link.run().await_problem("paused: HTTP status 4")
        until("retries", lambda: len(endpoint.requests) > 200)
        statuses = [204]
        link.await_idle()
        equal(count(cluster, "in.dead"), 4)
        before = len(endpoint.requests)
        cluster.command("queue", "redrive", "in.dead")
        until("the dead letters", lambda: len(endpoint.requests) == before + 4)
        ids = {(it["webhook-id"], body) for _, it, body in endpoint.requests}
        equal((len(ids), len(dict(ids))), (200, 200))


def check_throttled(folder: Path) -> None:
    """A throttled message holds up only its own key, and keeps its order and its attempt."""
    times: list[float] = []

    def respond(_path: str, _headers: Headers, body: bytes) -> Response:
        if body == b"first":
            times.append(time.time())
            if len(times) < 3:
                return 429, b"", {"retry-after": formatdate(time.time() + 10, usegmt=True)}
        return 204

    keys = {"topic": '"in"', "from": '"earliest"'}
    with proxied(folder, respond, **keys) as (cluster, endpoint, link), endpoint:
        cluster.command("topic", "create", "in", "--partitions=1")
        create_queue(cluster, "link.a", "fifo=true", "attempts_max=1")
        data = "slow:first\nslow:second\n" + "".join(f"{n}:{n}\n" for n in range(100))
        cluster.command("produce", "in", "--key-separator=:", data=data)
        link.run()
        until("all records", lambda: len(endpoint.requests) == 104)
        equal(endpoint.bodies("a")[-2:], [b"first", b"second"])
        assert times[2] - times[0] >= 16, times


def check_events(folder: Path) -> None:
    keys = {"topic": '"_events"', "from": '"earliest"'}
    with proxied(folder, lambda *_: 204, **keys) as (cluster, endpoint, link), endpoint:
        cluster.command("event", "append", "order-1", "--type=Placed", data="{}")
        link.command("run", "--dry-run")
        link.run()
        until("the event", lambda: endpoint.requests)
        headers = endpoint.requests[0][1]
        equal((headers["kontiki-event-type"], headers["kontiki-key"]), ("Placed", "order-1"))
        assert not any("." in name for name in headers), f"nginx has dropped nothing: {headers}"


def check_transform(folder: Path) -> None:
    """Headers, timestamps and deletions pass through the proxy in both directions."""

    def respond(_path: str, headers: Headers, body: bytes) -> Response:
        output = {
            "kontiki-output-copy-headers": "true",
            "kontiki-output-header-%53een": headers["kontiki-meta-x-tenant"],
            "kontiki-output-timestamp": headers["kontiki-source-timestamp"],
            "kontiki-output-tombstone": headers.get("kontiki-source-tombstone", "false"),
            "content-encoding": "gzip",
        }
        return 200, gzip.compress(body.upper()), output

    keys = {"topic": '"in"', "from": '"earliest"', "output_topic": '"out"'}
    with proxied(folder, respond, **keys) as (cluster, endpoint, link), endpoint:
        for topic in "in", "out":
            cluster.command("topic", "create", topic, "--partitions=1")
        servers = {"bootstrap.servers": cluster.addresses("kafka")}
        producer, time_ms = Producer(servers), int(time.time() - 600) * 1000
        for value in b"ann", None:
            producer.produce("in", value, "k", timestamp=time_ms, headers={"X_Tenant": "a b"})
        equal(producer.flush(60), 0)
        link.run()
        consumer = Consumer(servers | {"group.id": "g"})
        consumer.assign([TopicPartition("out", 0, 0)])
        records = consumer.consume(2, 60)
        consumer.close()
        found = [(it.key(), it.value(), it.timestamp()[1], it.headers()) for it in records]
        headers = [("X_Tenant", b"a b"), ("Seen", b"a b")]
        equal(found, [(b"k", value, time_ms, headers) for value in (b"ANN", None)])
        equal(endpoint.requests[1][1]["Content-Length"], "0")
