"""`kontiki dev` in the image, and the files of the guide "Test your application"."""

import os
import re
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest
import requests
import yaml
from engine import ROOT, Container, DockerApi, Engine
from harness import ENVIRONMENT, KONTIKI, TIMEOUT_S, wait_until

PORTS = {"kafka": 9092, "grpc": 9640, "amqp": 5672, "sqs": 9324, "kurrentdb": 2113}
PORTS |= {"management": 15672, "registry": 8081, "console": 9642}
ONE_NODE = ["dev", "--nodes=1"]
VARIABLES = {"KONTIKI_DEV_LISTEN_ALL": "1", "KONTIKI_DEV_DEFINITIONS": "/definitions.toml"}
DIRECT = {name: value for name, value in ENVIRONMENT.items() if "proxy" not in name.lower()}


@pytest.fixture(scope="module")
def shared_engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    engine = Engine(tmp_path_factory.mktemp("engine"))
    with engine.network.holders:
        yield engine


@pytest.fixture
def engine(shared_engine: Engine, monkeypatch: pytest.MonkeyPatch) -> Iterator[Engine]:
    monkeypatch.setenv("no_proxy", "*")
    yield shared_engine
    shared_engine.remove_containers()


@pytest.fixture
def guide(tmp_path: Path) -> Path:
    """A directory with the guide's files."""
    text = (ROOT / "docs/applications/testing.md").read_text()
    for name, content in re.findall(r"^# file: (\S+)\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
        (tmp_path / name).write_text(content)
    version = subprocess.check_output([KONTIKI, "--version"], text=True).split()[1]
    assert set(re.findall(r"kontiki:(\d+\.[\d.]*\d)", text)) == {version}
    return tmp_path


def start_clients(
    host: str, ports: Mapping[str, int], inside: Sequence[str] = ()
) -> subprocess.Popen[bytes]:
    program = [os.environ["CLIENTS_PYTHON"], str(Path(__file__).with_name("clients.py")), host]
    return subprocess.Popen(
        [*inside, *program, *(f"{name}={port}" for name, port in ports.items())],
        env=DIRECT | {"PYTHONPATH": str(ROOT / "clients/python/src")},
    )


def check_clients(container: Container, names: Sequence[str], mapped: Mapping[str, int]) -> None:
    """Runs clients on the host and, at the same time, in a container that uses the name."""
    hosts = container.root.with_suffix(".hosts")
    hosts.write_text(f"{container.address} kontiki\n")
    resolving = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"']
    neighbor = [*container.engine.add_host()[1], *resolving, str(hosts)]
    clients = [
        start_clients("localhost", mapped),
        start_clients("kontiki", {name: PORTS[name] for name in names}, neighbor),
    ]
    assert [it.wait(TIMEOUT_S) for it in clients] == [0, 0]


def tell(container: Container, address: str, **headers: str) -> int:
    url = f"http://localhost:{container.ports[9642]}/dev/kafka-address"
    return requests.post(url, json={"address": address}, headers=headers).status_code


def check_protocols(container: Container, names: Sequence[str] = tuple(PORTS)) -> None:
    assert tell(container, f"localhost:{container.ports[9092]}") == 200
    check_clients(container, names, {name: container.ports[PORTS[name]] for name in names})


def test_one_node_serves_the_host_and_containers_across_a_restart(
    engine: Engine, guide: Path
) -> None:
    container = Container(engine, ONE_NODE, VARIABLES)
    container.mount(guide / "definitions.toml", "/definitions.toml")
    container.start().wait_ready()
    assert "open to the network without a login" in container.logs()
    check_protocols(container)
    for address in "localhost", ":1", "localhost:0", "localhost:65536", "a@b:1", "a b:1":
        assert tell(container, address) == 400, address
    assert tell(container, "localhost:1", Origin="http://other.example") == 403
    assert container.execute("kontiki topic create kept".split()) == 0
    assert container.stop() == 0

    container.start().wait_ready()
    assert container.execute("kontiki topic describe kept".split()) == 0
    check_protocols(container, ["kafka", "grpc", "kurrentdb"])


def test_three_nodes_need_only_the_ports_of_the_first(engine: Engine, guide: Path) -> None:
    container = Container(engine, ["dev"], VARIABLES)
    container.mount(guide / "definitions.toml", "/definitions.toml")
    # With its own port number, the gossip of a node on loopback would list the other nodes.
    container.start(dict.fromkeys(PORTS.values()) | {2113: 2113}).wait_ready()
    check_protocols(container)
    # The Rust client, unlike the Python client, sends records to each partition's leader.
    client = [KONTIKI, f"--bootstrap=localhost:{container.ports[9640]}"]
    for partition in "012":
        command = [*client, "produce", "orders", f"--partition={partition}"]
        subprocess.run(command, input=b"rust\n", env=DIRECT, check=True)
        command = [*client, "consume", "orders", f"--partition={partition}", "--from=earliest"]
        assert b"rust" in subprocess.check_output([*command, "--until-end"], env=DIRECT)
    assert container.stop() == 0


def test_the_fixture_of_the_guide(engine: Engine, guide: Path) -> None:
    variables = {
        "HOME": str(guide),
        "DOCKER_HOST": f"unix://{guide}/api",
        "TESTCONTAINERS_RYUK_DISABLED": "true",
        "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
        "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    }
    with DockerApi(engine, guide / "api") as api:
        threading.Thread(target=api.serve_forever, args=[0.05]).start()
        try:
            command = [sys.executable, "-m", "pytest", "-q", "--tb=short"]
            subprocess.run(command, cwd=guide, env=variables, timeout=TIMEOUT_S, check=True)
        finally:
            api.shutdown()


def test_the_compose_service_is_healthy_only_with_its_definitions(
    engine: Engine, guide: Path
) -> None:
    service = yaml.safe_load((guide / "compose.yaml").read_text())["services"]["kontiki"]
    container = Container(engine, service["command"].split(), service["environment"])
    [(source, target, _)] = (it.split(":") for it in service["volumes"])
    # A pipe delays the definitions until the test writes them.
    pipe = container.root / target.lstrip("/")
    os.mkfifo(pipe)
    pipe.chmod(0o644)
    ports = (it.split(":") for it in service["ports"])
    container.start({int(port): int(mapped) for _, mapped, port in ports})
    wait_until(
        lambda: "definitions" in requests.get("http://localhost:9642/readyz").text,
        retry_on=(requests.ConnectionError,),
    )
    health_check = service["healthcheck"]["test"][1:]
    assert container.execute(health_check) == 1
    assert "ready after" not in container.logs()
    pipe.write_text((guide / source).read_text())
    container.wait_ready()
    assert container.execute(health_check) == 0
    assert container.execute("kontiki queue describe invoices".split()) == 0
    check_clients(container, ["kafka"], {"kafka": 9092, "grpc": 9640, "console": 9642})


@pytest.mark.parametrize("text", [None, '[[topic]]\nname = "a b"\n'])
def test_missing_or_invalid_definitions_end_the_container(engine: Engine, text: str | None) -> None:
    container = Container(engine, ONE_NODE, VARIABLES)
    if text:
        (container.root / "definitions.toml").write_text(text)
    assert container.start().process.wait(TIMEOUT_S) != 0
    logs = container.logs()
    assert "failed to apply the definitions in /definitions.toml" in logs
    assert ('"a b"' if text else "No such file") in logs and "ready after" not in logs


def test_dev_stays_on_loopback_without_the_flag(engine: Engine) -> None:
    container = Container(engine, [*ONE_NODE, "--data-dir=/var/lib/kontiki"]).start().wait_ready()
    sockets = subprocess.check_output([*container.inside, "ss", "-Hltn"], text=True).splitlines()
    assert {line.split()[3].rsplit(":", 1)[0] for line in sockets} == {"127.0.0.1"}


def test_a_server_cannot_be_told_an_address(engine: Engine) -> None:
    flags = "--node-id=1 --initial-members=1=127.0.0.1:9641 --http-listen=0.0.0.0:9642"
    command = ["server", *flags.split(), "--insecure", "--set=cluster.founding_wait_ms=0"]
    container = Container(engine, command, VARIABLES).start()
    url = f"http://localhost:{container.ports[9642]}/readyz"
    wait_until(lambda: requests.get(url).ok, retry_on=(requests.ConnectionError,))
    assert tell(container, "localhost:1") == 405
