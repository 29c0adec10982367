"""Push links, against endpoints on loopback."""

import json
import os
import ssl
import threading
import time
from collections import Counter

import pika
from _endpoint import Endpoint, new_secret
from _links import Cluster, Guide, Link, same_items, until
from _programs import equal
from harness import HOST, reserve_ports

OUTAGE_SECONDS = int(os.environ.get("LINKS_OUTAGE_SECONDS", 120))


def create_queue(cluster, name, *settings):
    cluster.command("queue", "create", f"{name}.dead")
    flags = [f"--set={it}" for it in (f"dead_letter={name}.dead", *settings)]
    cluster.command("queue", "create", name, *flags)


def send(cluster, queue, bodies):
    address = pika.ConnectionParameters(HOST, cluster.port("amqp"))
    with pika.BlockingConnection(address) as connection:
        channel = connection.channel()
        channel.tx_select()
        for first in range(0, len(bodies), 500):
            for body in bodies[first : first + 500]:
                channel.basic_publish("", queue, body)
            channel.tx_commit()


def drain(cluster, queue):
    return cluster.json(f"queue receive {queue} --count=1000 --wait=1s --ack")


def count(cluster, queue):
    it = cluster.json(f"queue describe {queue}")
    return it["available"] + it["leased"] + it["scheduled"]


def values(cluster, topic):
    return [it["value"] for it in cluster.lines(f"consume {topic} --until-end")]


def check_guide(folder):
    first = reserve_ports()
    ports = {"8000": str(first), "8001": str(first + 1)}
    with (
        Cluster(folder / "cluster") as cluster,
        Guide("applications/webhooks.md", folder, cluster.variables(), ports) as guide,
    ):
        guide.run("queue create dispatches")
        file = folder / "links.toml"
        file.write_text(guide.block("[push.shipping]"))
        with (
            guide.start("receiver.py", "receiver", first) as receiver,
            guide.start("link run", "link") as link,
        ):
            assert "running" in guide.run("queue send dispatches")
            receiver.until("the webhook", lambda: "'order': 17" in receiver.log.read_text())
            send(cluster, "dispatches", ["not JSON"])
            until("a dead letter", lambda: count(cluster, "dispatches.dead"))
            link.process.terminate()
            link.finish()
        guide.run("topic create signups")
        file.write_text(file.read_text() + guide.block("[push.redact]"))
        with (
            guide.start("redact.py", "redact", first + 1),
            guide.start("link run", "link"),
        ):
            output = json.loads(guide.run("consume signups-public"))
            equal(output, {"name": "Ann", "email": "[redacted]"})


def check_kills(folder):
    """Trap 1. The link and the input's leader are killed."""

    def transform(_path, _headers, body):
        time.sleep(0.05)
        return 200, b"out-" + body, {}

    inputs = [str(n) for n in range(3000)]
    with (
        Cluster(folder / "cluster") as cluster,
        Endpoint(folder, transform) as endpoint,
    ):
        create_queue(cluster, "in")
        cluster.command("topic", "create", "out")
        send(cluster, "in", inputs)
        text = endpoint.table("copy", queue='"in"', output_topic='"out"')
        with Link(folder, text, cluster).run() as link:

            def progress():
                goal = len(endpoint.requests) + 150
                until("requests", lambda: len(endpoint.requests) >= goal)

            for _ in range(3):
                progress()
                link.restart()
            link.run_second_copy()
            cluster.kill(cluster.leader_of("in"))
            progress()
            link.stop()
            link.run()
            until("an empty queue", lambda: count(cluster, "in") == 0)
        expected = sorted(f"out-{it}" for it in inputs)
        same_items("outputs", sorted(values(cluster, "out")), expected)
        equal(count(cluster, "in.dead"), 0)
        ids = {(it["webhook-id"], body) for _, it, body in endpoint.requests}
        equal((len(ids), len(dict(ids))), (len(inputs), len(inputs)))
        repeats = len(endpoint.requests) - len(inputs)
        assert repeats > 0, "no kill interrupted a request"
        print(f"  {len(inputs)} inputs, one output each; {repeats} repeated requests")


def check_order(folder):
    """Each key keeps its order through failures, and the loss of a leader."""
    failed = set()

    def transform(_path, _headers, body):
        time.sleep(0.02)
        if int(body.split(b"-")[1]) % 50 == 7 and body not in failed:
            failed.add(body)
            return 500
        return 200, body, {}

    keys, rounds = [f"k{n}" for n in range(8)], range(100)
    with (
        Cluster(folder / "cluster") as cluster,
        Endpoint(folder, transform) as endpoint,
    ):
        for topic in "in", "out":
            cluster.command("topic", "create", topic, "--partitions=3")
        for key in keys:
            data = "".join(f"{key}:{key}-{n}\n" for n in rounds)
            cluster.command("produce", "in", "--key-separator=:", data=data)
        settings = {"topic": '"in"', "from": '"earliest"', "output_topic": '"out"'}
        with Link(folder, endpoint.table("copy", **settings), cluster).run() as link:
            until("requests", lambda: len(endpoint.requests) > 200)
            cluster.kill(cluster.leader_of("out"))
            until("requests", lambda: len(endpoint.requests) > 400)
            link.restart()
            until("outputs", lambda: len(values(cluster, "out")) >= 800)
            link.await_idle()
        found = values(cluster, "out")
        for key in keys:
            own = [it for it in found if it.startswith(key)]
            same_items(key, own, [f"{key}-{n}" for n in rounds])


def check_events(folder):
    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, lambda *_: 204) as endpoint,
    ):
        for n in range(3):
            cluster.command("event", "append", "order-1", "--type=Placed", data=f'{{"n":{n}}}')
        text = endpoint.table("events", topic='"_events"', **{"from": '"earliest"'})
        with Link(folder, text, cluster).run():
            until("events", lambda: len(endpoint.requests) >= 3)
        equal([json.loads(it)["n"] for it in endpoint.bodies("events")], [0, 1, 2])
        headers = endpoint.requests[0][1]
        assert {"order-1", "Placed"} <= set(headers.values()), headers


def check_responses(folder):
    def respond(_path, _headers, body):
        if body == b"slow":
            time.sleep(2)
        return {
            b"large": (200, b"x" * 101, {}),
            b"truncated": (200, b"x", {"content-length": 9}),
            b"fits": (200, b"x" * 100, {"content-type": "text/plain"}),
            b"slow": 200,
        }.get(body) or (int(body), b"" if body == b"200" else b"confidential", {})

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        create_queue(cluster, "in", "attempts_max=2")
        cluster.command("queue", "create", "out")
        keys = {"queue": '"in"', "output_queue": '"out"', "output_bytes_max": 100}
        text = endpoint.table("token-in-url", timeout='"1s"', outage_max='"0s"', **keys)
        rejected, failed = ["400", "413", "422"], ["500", "large", "truncated", "slow"]
        send(cluster, "in", [*rejected, *failed, "200", "fits"])
        with Link(folder, text, cluster).run() as link:
            until("an empty queue", lambda: count(cluster, "in") == 0)
            counts = [link.metric(f"{it}_total") for it in ("delivered", "rejected", "failed")]
            equal(counts, [2, 3, 8])
        expected = Counter([*rejected, *failed, *failed, "200", "fits"])
        equal(Counter(it.decode() for it in endpoint.bodies("token-in-url")), expected)
        equal([it["body"] for it in drain(cluster, "out")], ["x" * 100])
        until("dead letters", lambda: count(cluster, "in.dead") == 7)
        letters = drain(cluster, "in.dead")
        equal(sorted(it["body"] for it in letters), sorted(rejected + failed))
        for text in json.dumps(letters), link.program.log.read_text():
            assert "confidential" not in text and "/token-in-url" not in text, text


def check_outage(folder):
    """Traps 2 and 3: no message is lost or loses its only attempt."""
    statuses = [302, 401, 403, 404, 429, 503]
    endpoint = Endpoint(folder, lambda *_: (statuses[0], b"", {"location": "/other"}))
    with Cluster(folder / "cluster", 1) as cluster:
        cluster.command("queue", "create", "in", "--set=attempts_max=1")
        send(cluster, "in", [str(n) for n in range(50)])
        with Link(folder, endpoint.table("a", queue='"in"'), cluster).run() as link:
            # The queue needs no dead-letter target, because it keeps failed messages.
            link.await_problem("connection failed")
            cluster.command("queue", "create", "in.dead")
            cluster.command("queue", "alter", "in", "--set=dead_letter=in.dead")
            with endpoint:
                while statuses[0] != 200:
                    # A restart resets the pause, which would grow to 30 s. A kill
                    # would use the attempts of the messages that the link holds.
                    link.stop()
                    link.run()
                    link.await_problem(f"HTTP status {statuses[0]}")
                    statuses[:] = statuses[1:] or [200]
                until("an empty queue", lambda: count(cluster, "in") == 0)
                link.await_idle()
        link.refuses("no process at", "status")
        equal(count(cluster, "in.dead"), 0)
        equal({path for path, _, _ in endpoint.requests}, {"/a"})


def check_long_outage(folder):
    """Trap 3: refused connections and timeouts use no attempt."""
    recovered, bodies = threading.Event(), [str(n) for n in range(500)]
    silent = Endpoint(folder, lambda *_: recovered.wait() and 204)
    down = Endpoint(folder, lambda *_: 204)
    silent.webhook = down.webhook
    with Cluster(folder / "cluster", 1) as cluster, silent:
        text = down.table("down", queue='"down"')
        text += silent.table("silent", queue='"silent"', timeout='"5s"', concurrency=4)
        for name in "down", "silent":
            create_queue(cluster, name, "attempts_max=1")
            send(cluster, name, bodies)
        with Link(folder, text, cluster).run() as link:
            time.sleep(OUTAGE_SECONDS)
            probes = len(silent.requests)
            recovered.set()
            with down:
                link.await_idle("down")
                link.await_idle("silent")
        equal((count(cluster, "down.dead"), len(down.requests)), (0, len(bodies)))
        equal(len(set(silent.bodies("silent"))), len(bodies))
        equal(count(cluster, "silent.dead"), 0)
        # Eight requests open the breaker, whose pause reaches 15 s after six probes.
        assert 0 < probes <= 8 + 6 + OUTAGE_SECONDS / 15, probes


def check_poison(folder):
    """With default queue settings, messages that always fail do not stop the others."""

    def respond(_path, _headers, body):
        return {b"error": 500, b"missing": 404}.get(body.split(b"-")[0], 204)

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        create_queue(cluster, "errors")
        create_queue(cluster, "missing", "attempts_max=1")
        send(cluster, "errors", [f"error-{n}" for n in range(7)])
        send(cluster, "missing", ["missing"])
        text = "".join(endpoint.table(it, queue=f'"{it}"') for it in ("errors", "missing"))
        with Link(folder, text, cluster).run() as link:
            for name, problem in ("errors", "paused"), ("missing", "HTTP status 404"):
                link.await_problem(problem, name)
                send(cluster, name, [str(n) for n in range(50)])
            until("the good messages", lambda: count(cluster, "errors") == 7)
            until("a dead letter", lambda: count(cluster, "missing.dead") == 1)
            link.await_idle("missing")
            link.await_problem("HTTP status 500", "errors")


def check_crashes(folder):
    """A message that crashes the endpoint fails the concurrent requests, but only once."""
    crash, finished = threading.Condition(), set()

    def respond(_path, _headers, body):
        if body == b"quick":
            return 204
        with crash:
            if crash.wait(0.2 if body == b"bad" else 0.5) or body == b"bad":
                crash.notify_all()
                return 502
        finished.add(body)
        return 204

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        create_queue(cluster, "in", "attempts_max=1")
        send(cluster, "in", ["a", "bad", "b"])

        def dead_letters():
            # A failure counts only while other messages succeed.
            send(cluster, "in", ["quick"])
            return count(cluster, "in.dead")

        with Link(folder, endpoint.table("a", queue='"in"'), cluster).run():
            until("the end", lambda: (dead := dead_letters()) and dead + len(finished) >= 3)
        equal(finished, {b"a", b"b"})


def check_refused_run(folder):
    """Hundreds of refused messages in a row do not block those behind them."""

    def respond(_path, _headers, body):
        return 204 if body == b"good" else 404

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        create_queue(cluster, "in", "attempts_max=1")
        send(cluster, "in", ["gone"] * 300 + ["good"] * 50)
        text = endpoint.table("a", queue='"in"', concurrency=128)
        with Link(folder, text, cluster).run():
            until("the good messages", lambda: endpoint.bodies("a").count(b"good") >= 50)


def check_invalid_runs(folder):
    """Runs of invalid messages do not hold up valid ones, also in a topic without keys."""
    bodies = [f"{kind}-{n}" for kind in ("bad", "good", "bad", "good") for n in range(50)]

    def respond(path, _headers, body):
        return 204 if body.startswith(b"good") else int(path[-3:])

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        cluster.command("topic", "create", "in", "--partitions=1")
        cluster.command("produce", "in", data="\n".join(bodies))
        text = endpoint.table("t422", topic='"in"', **{"from": '"earliest"'})
        for name in "q400", "q422":
            create_queue(cluster, name)
            send(cluster, name, bodies)
            text += endpoint.table(name, queue=f'"{name}"')
        with Link(folder, text, cluster).run():
            until("requests", lambda: len(endpoint.bodies("t422")) == len(bodies))
            for queue in "link.t422", "q400", "q422":
                until(f"an empty {queue}", lambda queue=queue: count(cluster, queue) == 0)
                until("dead letters", lambda queue=queue: count(cluster, f"{queue}.dead") == 100)
        equal([it.decode() for it in endpoint.bodies("t422")], bodies)
        assert not any("kontiki-dlq-message-id" in it for _, it, _ in endpoint.requests)


def check_invalid_outputs(folder):
    outputs = [b"x" * 5000]
    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, lambda *_: (200, outputs[0], {})) as endpoint,
    ):
        create_queue(cluster, "in", "attempts_max=1")
        cluster.command("queue", "create", "out", "--set=message_bytes_max=1024")
        send(cluster, "in", [str(n) for n in range(200)])
        text = endpoint.table("a", queue='"in"', output_queue='"out"', concurrency=2)
        with Link(folder, text, cluster).run() as link:
            link.await_problem("paused: the output was refused")
            outputs[0] = b"small"
            link.await_idle()
        equal(count(cluster, "out"), 200)


def check_slow_endpoint(folder):
    """Trap 4. The request outlasts the link's lease and the queue's."""

    def respond(path, _headers, _body):
        time.sleep(20 if path == "slow" else 0)
        return 204

    with (
        Cluster(folder / "cluster", 1) as cluster,
        Endpoint(folder, respond) as endpoint,
    ):
        for name in "slow", "fast":
            create_queue(cluster, name, "lease_ms=1000")
        send(cluster, "slow", ["1"])
        text = "".join(endpoint.table(it, queue=f'"{it}"') for it in ("slow", "fast"))
        with Link(folder, text, cluster).run() as link:
            until("the slow request", lambda: endpoint.bodies("slow"))
            link.run_second_copy()
            send(cluster, "fast", ["2"])
            until("the fast request", lambda: count(cluster, "fast") == 0)
            equal(count(cluster, "slow"), 1)
            # SIGTERM waits for the response.
            link.stop()
            equal(count(cluster, "slow"), 0)
        equal(endpoint.bodies("slow"), [b"1"])


def check_security(folder):
    """HTTPS, two secrets, private addresses, and the guide's permissions."""
    with Cluster(folder / "cluster", 1, secure=True) as cluster:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        [certificate] = cluster.authority.parent.glob("node*.crt")
        tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
        rules = "read topic in", "write topic out", "all any link.*"
        cluster.create_user("hooks", *rules)
        for topic in "in", "out":
            cluster.command("topic", "create", topic)
        cluster.command("produce", "in", data="1\n")
        new_secret(folder / "old")
        (folder / "token").write_text("Bearer abc\n")
        with Endpoint(folder, lambda *_: (200, b"2", {}), tls) as endpoint:
            common = {"topic": '"in"', "from": '"earliest"', "allow_http": "false"}
            common |= {"url": f'"https://{HOST}:{endpoint.port}/"'}
            common |= {"cluster": cluster.table("hooks")}
            trusted = common | {"ca_file": f'"{cluster.authority}"'}
            by_name = {
                "url": f'"https://localhost:{endpoint.port}/"',
                "allow_private": "false",
            }
            text = endpoint.table("untrusted", **common)
            text += endpoint.table("private", **trusted | by_name)
            trusted |= {"secret_files": '["old", "secret"]', "output_topic": '"out"'}
            text += endpoint.table("good", authorization_file='"token"', **trusted)
            with Link(folder, text).run() as link:
                link.await_problem("certificate", "untrusted")
                link.await_problem("set allow_private = true", "private")
                until("the output", lambda: values(cluster, "out") == ["2"])
                link.await_idle("good")
        [(_, headers, _)] = endpoint.requests
        equal(headers["authorization"], "Bearer abc")


def check_unknown_topic(folder):
    endpoint = Endpoint(folder, None)
    with Cluster(folder / "cluster", 1) as cluster:
        link = Link(folder, endpoint.table("a", topic='"orders.*"'), cluster)
        assert "matches no topic" in link.command("run", "--dry-run")
        with Link(folder, endpoint.table("a", topic='"orders"'), cluster).run() as link:
            link.refuses("matches no topic", "run", "--dry-run")
            link.await_problem("orders matches no topic")
            cluster.command("topic", "create", "orders")
            link.command("run", "--dry-run")
            link.await_idle()


def check_retention(folder):
    """The status reports lost records until the operator acknowledges them."""
    endpoint = Endpoint(folder, lambda *_: 204)
    text = endpoint.table("a", topic='"in"', **{"from": '"earliest"'})
    with Cluster(folder / "cluster", 1) as cluster:
        cluster.command("topic", "create", "in", "--partitions=1")
        with Link(folder, text, cluster).run() as link:
            link.await_idle()
            cluster.command("queue", "alter", "link.a", "--set=length_max=10")
            cluster.command("produce", "in", data="x\n" * 100)
            link.await_problem("connection failed")
            cluster.command("topic", "alter", "in", "--set=retention_ms=1s")
            link.await_problem("retention deleted")
            with endpoint:
                until("an empty backlog", lambda: link.status()["backlog"] == 0)
            missed = 100 - len(endpoint.requests)
            link.restart()
            link.await_problem(f"retention deleted {missed} records")
            link.file.write_text(f"{text}allow_missed = {missed}\n")
            link.restart()
            link.await_idle()
