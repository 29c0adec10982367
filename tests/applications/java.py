"""Java applications: the programs in java/ and examples/java."""

import http.client
import json
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from _programs import HERE, PASSWORD, ROOT, Cluster, equal, run, script, tool
from harness import HOST, TIMEOUT_S, Program, ServerCluster, Word, reserve_ports, wait_until
from harness import Cluster as AnyCluster

SOURCES = HERE / "java"
EXAMPLE = ROOT / "examples/java/Purchases.java"
# Short runs take less CPU time with these options.
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]

LOGGER = "org.slf4j:slf4j-simple:2.0.20"
CLIENT = "org.apache.kafka:kafka-clients:4.4.0"
CONNECT = "org.apache.kafka:connect-runtime:4.4.0"
# The excluded groups are those of tests/compare, so that both use one class path.
TOOLS = [
    "org.apache.kafka:kafka-tools:4.4.0",
    "-org.eclipse.jetty",
    "-org.eclipse.jetty.ee10",
    "-org.glassfish.jersey.containers",
    "-org.glassfish.jersey.inject",
    "-org.rocksdb",
]
FORMATTER = "com.google.googlejavaformat:google-java-format:1.28.0"
LIBRARIES = {
    "Connectors": ["org.apache.kafka:connect-api:4.4.0"],
    "KafkaLogins": [CLIENT, LOGGER],
    "NumberedRecords": [LOGGER, CLIENT],
    # Maven takes the first version of the logging API, and that of the client would log nothing.
    "ShareAccounts": [LOGGER, CLIENT],
    "ShareConsumers": [LOGGER, CLIENT],
    "StreamsTotals": ["org.apache.kafka:kafka-streams:4.4.0", LOGGER],
    "SpringKafka": ["org.springframework.boot:spring-boot-starter-kafka:4.1.3"],
    "SpringAmqp": ["org.springframework.boot:spring-boot-starter-amqp:4.1.3"],
    "AwsQueues": [f"software.amazon.awssdk:{name}:2.59.7" for name in ("sqs", "sns")],
}
# Large dependencies that the compiler does not need, so that the lints download less.
RUNTIME_GROUPS = [
    "ch.qos.logback",
    "com.github.luben",
    "io.netty",
    "org.apache.httpcomponents.client5",
    "org.apache.httpcomponents.core5",
    "org.rocksdb",
    "org.xerial.snappy",
]


def java(class_path: str, *words: Word) -> list[Word]:
    return [tool("java") / "java", *JVM, "-cp", class_path, *words]


def compile_into(folder: Path, class_path: str, *words: Word) -> None:
    options = [f"-J{option}" for option in JVM] + ["--release=17", "-proc:none"]
    run(tool("java") / "javac", *options, "-cp", class_path, "-d", folder, *words)


def program(folder: Path, name: str, *arguments: Word) -> list[Word]:
    """Compiles a program in java/, and returns its command."""
    jars, classes = script("jars", *LIBRARIES[name]), folder / "classes"
    compile_into(classes, jars, "-sourcepath", SOURCES, SOURCES / f"{name}.java")
    # Kafka Streams keeps its state in the temporary directory.
    return java(f"{classes}:{jars}", f"-Djava.io.tmpdir={folder}", name, *arguments)


def lint_format(_: Path) -> None:
    exports = [
        f"--add-exports=jdk.compiler/com.sun.tools.javac.{package}=ALL-UNNAMED"
        for package in ("api", "code", "file", "main", "parser", "tree", "util")
    ]
    main = "com.google.googlejavaformat.java.Main"
    command = java(script("jars", FORMATTER), *exports, main)
    files = [EXAMPLE, *SOURCES.iterdir(), *ROOT.glob("tests/compare/*.java")]
    files += ROOT.glob("docs/clients/java/src/*.java")
    run(*command, "--dry-run", "--set-exit-if-changed", *files)


def lint_compiler(folder: Path) -> None:
    artifacts = dict.fromkeys(one for many in LIBRARIES.values() for one in many)
    jars = script("jars", *artifacts, *(f"-{group}" for group in RUNTIME_GROUPS))
    compile_into(folder, jars, "-Xlint:all", "-Werror", EXAMPLE, *SOURCES.iterdir())


def check_example(folder: Path) -> None:
    jars = script("jars", CLIENT, "org.slf4j:slf4j-nop:1.7.36")
    items = ["keyboard", "mouse", "monitor"]
    with Cluster(folder) as cluster:
        for first in 0, len(items):
            lines = run(*java(jars, EXAMPLE, cluster.address("kafka"))).splitlines()
            equal(lines, [f"{n}: ann bought a {x}" for n, x in enumerate(items, first)])


def serve(application: Program, request: str, action: Callable[[], None]) -> None:
    """The other side of `Check.request`."""
    application.expect(f"request {request}")
    action()
    application.tell("done")


def check_streams_kill(folder: Path) -> None:
    with Cluster(folder) as cluster:
        command = program(folder, "StreamsTotals", cluster.addresses("kafka"), "kill")
        with Program(folder / "streams.log", *command) as streams:

            def kill() -> None:
                [line] = [x for x in streams.lines() if x.startswith("request kill")]
                cluster.kill(int(line.split()[-1]))

            serve(streams, "kill", kill)
            streams.finish()


def check_streams_restore(folder: Path) -> None:
    with Cluster(folder) as cluster:
        servers = cluster.addresses("kafka")
        command = program(folder, "StreamsTotals", servers, "restore")
        with Program(folder / "streams.log", *command) as streams:
            serve(streams, "backup", cluster.back_up)
            serve(streams, "restore", cluster.restore)
            streams.finish()


def query(cluster: AnyCluster, *words: str) -> Any:
    return json.loads(cluster.command(*words, "--output=json"))


def share_queues(cluster: AnyCluster, group: str) -> dict[str, Any]:
    """Returns the queues of a group with one topic, by partition number or "failed"."""
    queues = query(cluster, "queue", "list", f"--prefix=kontiki.share.{group}.")
    return {it["queue"].rpartition(".")[2]: it for it in queues}


def failed_keys(cluster: AnyCluster, group: str) -> list[str]:
    """Waits until a group's partitions are empty, and returns the keys of its failed records."""

    def is_empty() -> bool:
        queues = [it for name, it in share_queues(cluster, group).items() if name != "failed"]
        return all(it[state] == 0 for it in queues for state in ("available", "leased", "moving"))

    wait_until(is_empty, f"empty queues of {group}", TIMEOUT_S, pause_s=0.5)
    queue, start, keys = share_queues(cluster, group)["failed"]["queue"], 0, list[str]()
    while start is not None:
        page = query(cluster, "queue", "peek", queue, "--count=1000", f"--from={start}")
        keys += (it["key"] for it in page["messages"])
        start = page["next"]
    return keys


def check_share_consumer(folder: Path) -> None:
    with Cluster(folder) as cluster:

        def redrive() -> None:
            equal(sorted(failed_keys(cluster, "outcomes")), ["exhausted", "rejected"])
            queue = share_queues(cluster, "outcomes")["failed"]["queue"]
            cluster.command("queue", "redrive", queue)

        command = program(folder, "ShareConsumers", cluster.addresses("kafka"))
        with Program(folder / "share.log", *command) as consumers:
            serve(consumers, "redrive", redrive)
            consumers.finish()
        equal(failed_keys(cluster, "outcomes"), [])


def check_share_tools(folder: Path) -> None:
    with Cluster(folder) as cluster:

        def command(main: str, *words: str) -> list[Word]:
            servers = f"--bootstrap-server={cluster.addresses('kafka')}"
            main = f"org.apache.kafka.tools.consumer.{main}"
            return java(script("jars", *TOOLS), main, servers, *words)

        def groups(*words: str) -> str:
            return run(*command("group.ShareGroupCommand", f"--timeout={TIMEOUT_S}000", *words))

        def table(*words: str, columns: str) -> list[list[str]]:
            """The tool reports most errors as text, with status 0."""
            output = groups("--group=mail", *words)
            # The column "COORDINATOR (ID)" has two words.
            rows = [it.split() for it in output.splitlines() if it.strip()]
            header = next((it for it in rows if it[0] == "GROUP"), None)
            assert header, output
            indexes = [header.index(it) for it in columns.split()]
            return [[it[at] for at in indexes] for it in rows if it[0] == "mail"]

        def offsets() -> list[list[str]]:
            return table("--describe", "--offsets", columns="TOPIC PARTITION START-OFFSET LAG")

        def state() -> list[list[str]]:
            return table("--describe", "--state", columns="STATE #MEMBERS")

        def reset(target: str) -> list[list[str]]:
            words = "--reset-offsets", "--topic=letters", target, "--execute"
            return table(*words, columns="TOPIC PARTITION NEW-OFFSET")

        console = command("ConsoleShareConsumer", "--group=mail", "--topic=letters")
        cluster.command("topic", "create", "letters", "--partitions=1")
        cluster.command("produce", "letters", data="a\nb\nc\n")
        with Program(folder / "console.log", *console) as member:
            member.until("its position", lambda: "0" in share_queues(cluster, "mail"))
            wait_until(lambda: query(cluster, "group", "describe", "mail")["partitions"])
            cluster.command("produce", "letters", data="new\n")
            member.expect("new")
            equal(groups("--list").split(), ["mail"])
            equal(state(), [["Stable", "1"]])
            members = table("--describe", "--members", columns="CLIENT-ID ASSIGNMENT")
            equal(members, [["console-share-consumer", "letters:0"]])
            wait_until(lambda: offsets() == [["letters", "0", "4", "0"]], "the acknowledgement")
            assert "not empty" in groups("--delete", "--group=mail").lower()
        equal(state(), [["Empty", "0"]])

        equal(reset("--to-earliest"), [["letters", "0", "0"]])
        equal(offsets(), [["letters", "0", "0", "4"]])
        lags = query(cluster, "group", "describe", "mail")["partitions"]
        equal([(it["offset"], it["lag"]) for it in lags], [(0, 4)])
        equal(run(*console, "--max-messages=4", "--reject").split(), ["a", "b", "c", "new"])
        equal(len(failed_keys(cluster, "mail")), 4)
        cluster.command("produce", "letters", data="skipped\n")
        equal(reset("--to-latest"), [["letters", "0", "5"]])
        cluster.command("produce", "letters", data="last\n")
        equal(run(*console, "--max-messages=1").split(), ["last"])

        deleted = groups("--delete-offsets", "--group=mail", "--topic=letters")
        assert re.search(r"letters +Successful", deleted), deleted
        wait_until(lambda: not share_queues(cluster, "mail"), "the deletion of the offsets")
        equal(reset("--to-earliest"), [["letters", "0", "0"]])
        assert "successful" in (deleted := groups("--delete", "--group=mail")), deleted
        wait_until(lambda: not share_queues(cluster, "mail"), "the deletion of the queues")
        equal(groups("--list").split(), [])


def check_share_accounts(folder: Path) -> None:
    with ServerCluster(folder) as cluster:

        def await_health() -> None:
            nodes = f"--nodes={len(cluster.listeners)}"
            cluster.command("cluster", "health", "--wait=200s", nodes)

        def queue() -> str:
            return str(share_queues(cluster, "jobs")["0"]["queue"])

        def partition(name: str) -> Any:
            """Returns the first partition of a topic or queue, when it has a leader."""

            def describe() -> Any:
                found = query(cluster, "topic", "describe", name)["partitions"][0]
                return found if found["leader"] else None

            return wait_until(describe, f"a leader of {name}")

        def restart() -> None:
            cluster.start()
            await_health()

        def move(*words: str) -> None:
            equal([it["state"] for it in query(cluster, *words)["moves"]], ["moved"])

        def move_replicas() -> None:
            """Replaces the leader of the queue's shard with a new node."""
            cluster.command("cluster", "autopilot", "off")
            cluster.add_node(reserve_ports())
            restart()
            before = partition(queue())
            nodes = [it for it in cluster.listeners if it != before["leader"]]
            targets = ",".join(map(str, nodes))
            cluster.command("cluster", "move-shard", str(before["shard"]), f"--to={targets}")
            wait_until(lambda: sorted(partition(queue())["replicas"]) == nodes, "the replicas")

        def list_failed() -> None:
            (folder / "failed").write_text("\n".join(failed_keys(cluster, "jobs")))

        # A group's state is in its queues. Each is in its partition's shard until one of the two
        # moves, so the queue's leader is killed after a move.
        changes: dict[str, Callable[[], None]] = {
            "kill-topic-leader": lambda: cluster.kill(partition("jobs")["leader"]),
            "restart-topic-leader": restart,
            "move-partition": lambda: move("topic", "move", "jobs", "--partition=0"),
            "kill-queue-leader": lambda: cluster.kill(partition(queue())["leader"]),
            "restart-queue-leader": restart,
            "move-queue": lambda: move("queue", "move", queue()),
            "move-replicas": move_replicas,
        }
        await_health()
        command = program(folder, "ShareAccounts", cluster.addresses("kafka"), "failed", *changes)
        with Program(folder / "share.log", *command) as accounts:
            for name, change in changes.items():
                serve(accounts, name, change)
            serve(accounts, "failed", list_failed)
            accounts.finish()
            print(*(f"       {it}" for it in accounts.lines() if it.startswith("produced ")))
        cluster.check_running()


def rest(cluster: Cluster, method: str, path: str, body: object = None) -> Any:
    """Calls the Connect worker. Returns None while it refuses the request."""
    worker = http.client.HTTPConnection(HOST, cluster.spare_port, TIMEOUT_S)
    headers = {"Content-Type": "application/json"}
    with closing(worker):
        try:
            worker.request(method, path, json.dumps(body) if body else None, headers)
            response = worker.getresponse()
        except ConnectionError:
            return None
        return json.load(response) if response.status < 300 else None


@contextmanager
def connect_worker(cluster: Cluster) -> Iterator[Program]:
    # Only `listeners` has a default, which is a fixed port on all interfaces.
    settings = {
        "bootstrap.servers": cluster.addresses("kafka"),
        "listeners": f"http://{HOST}:{cluster.spare_port}",
        "group.id": "connect",
        "config.storage.topic": "connect-configs",
        "offset.storage.topic": "connect-offsets",
        "status.storage.topic": "connect-status",
        "key.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    }
    file = cluster.folder / "worker.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    jars = script("jars", CONNECT, LOGGER)
    command = java(f"{cluster.folder}/classes:{jars}", main, file)
    with Program(cluster.folder / "connect.log", *command) as worker:
        worker.until("its start", lambda: rest(cluster, "GET", "/health"))
        yield worker


def check_connect(folder: Path) -> None:
    source, sink = folder / "source.txt", folder / "sink.txt"
    sink.touch()
    jars = script("jars", CONNECT, LOGGER)
    compile_into(folder / "classes", jars, SOURCES / "Connectors.java")
    connectors = {
        "Source": {"file": str(source), "topic": "lines"},
        "Sink": {"file": str(sink), "topics": "lines"},
    }

    def write(count: int) -> None:
        """Replaces the file, so that the source never reads a partial line."""
        (folder / "new").write_text("".join(f"line {n}\n" for n in range(count)))
        (folder / "new").replace(source)

    def copy(worker: Program, count: int) -> None:
        write(count)
        worker.until("the copy", lambda: f"line {count - 1}\n" in sink.read_text())

    def create(worker: Program, name: str) -> None:
        path = f"/connectors/{name}/config"
        config = {"connector.class": f"Connectors${name}", **connectors[name]}
        worker.until(name, lambda: rest(cluster, "PUT", path, config))

    write(0)
    with Cluster(folder) as cluster:
        with connect_worker(cluster) as worker:
            for name in connectors:
                create(worker, name)
            copy(worker, 1000)
        # The next worker has only the cluster's copy of the connectors and offsets.
        with connect_worker(cluster) as worker:
            copy(worker, 2000)
            for name in connectors:
                tasks = rest(cluster, "GET", f"/connectors/{name}/status")["tasks"]
                equal([task["state"] for task in tasks], ["RUNNING"])
    equal(sink.read_text(), source.read_text())


def check_spring_kafka(folder: Path) -> None:
    with Cluster(folder) as cluster:
        servers = f"--spring.kafka.bootstrap-servers={cluster.addresses('kafka')}"
        run(*program(folder, "SpringKafka", servers), cwd=folder)


def check_spring_amqp(folder: Path) -> None:
    with Cluster(folder) as cluster:
        servers = f"--spring.rabbitmq.addresses={cluster.addresses('amqp')}"
        run(*program(folder, "SpringAmqp", servers), cwd=folder)


def check_aws_sdk(folder: Path) -> None:
    # The SDK must read neither the user's profiles nor the instance metadata service.
    env = {
        "AWS_CONFIG_FILE": str(folder / "none"),
        "AWS_SHARED_CREDENTIALS_FILE": str(folder / "none"),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with Cluster(folder) as cluster:
        run(*program(folder, "AwsQueues", cluster.address("sqs")), env=env)


def check_tls_sasl(folder: Path) -> None:
    with Cluster(folder, secure=True) as cluster:
        for topic in "hers", "others":
            cluster.command("topic", "create", topic)
        cluster.create_user("ann", "read,write topic hers", "read group hers")
        servers = cluster.addresses("kafka")
        run(*program(folder, "KafkaLogins", servers, cluster.authority, PASSWORD))
