"""`kontiki dev --chaos`, and the two workers of the guide "Test your application".

With the name of a function as its argument, this program is the command under chaos.
"""

import os
import pty
import re
import signal
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from harness import ENVIRONMENT, KONTIKI, TIMEOUT_S, Program, reserve_ports, wait_until

import kontiki

GUIDE = Path(__file__).resolve().parents[2] / "docs/applications/testing.md"
THIS = [sys.executable, os.path.abspath(__file__)]
ONE_NODE = ["--chaos", "--nodes=1", "--chaos-allow-outage"]
NO_FAULT = [*ONE_NODE, "--chaos-interval=1h"]
# Shows where a program hangs, before the test times out. The margin is for the cluster's start.
PRINT_STACKS = f"import faulthandler; faulthandler.dump_traceback_later({TIMEOUT_S - 60})\n"


def dev_command(*words: str) -> list[str]:
    return [KONTIKI, "dev", f"--base-port={reserve_ports()}", *words]


def environment(folder: Path) -> dict[str, str]:
    (folder / "tmp").mkdir(exist_ok=True)
    return ENVIRONMENT | {"TMPDIR": str(folder / "tmp"), "KONTIKI_BIN": KONTIKI, "no_proxy": "*"}


def start(folder: Path, *words: str) -> Program:
    """Starts `kontiki dev` without a terminal."""
    return Program(folder / "dev.log", "setsid", *dev_command(*words), env=environment(folder))


def run(folder: Path, status: int, *words: str) -> str:
    with start(folder, *words) as dev:
        assert dev.wait(logs=folder / "tmp") == status, dev.output()
    assert not (folder / "data").exists() and not os.listdir(folder / "tmp")
    return dev.output()


def summary(output: str) -> dict[str, int]:
    lines = re.findall(r"^  ([a-z ]+): (\d+)", output.split("\nchaos summary")[1], re.MULTILINE)
    return {name: int(count) for name, count in lines}


def state(pid: str) -> str:
    """Returns the letter of a process's state; Z if it has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    return "Z"


def guide(worker: str, status: int, folder: Path) -> None:
    text = GUIDE.read_text()
    [program] = re.findall(r"^# file: billing.py\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    (folder / "billing.py").write_text(PRINT_STACKS + program)
    [line] = re.findall(rf"^kontiki dev (.* -- python billing.py {worker})$", text, re.MULTILINE)
    output = run(folder, status, *(sys.executable if it == "python" else it for it in line.split()))
    [(orders, invoices)] = re.findall(r"(\d+) orders acknowledged, (\d+) invoices", output)
    assert (int(orders) > int(invoices)) == bool(status), output
    assert re.search(r"faults: .*kill.*freeze.*restart.*isolate.*disconnect", output), output


def addresses(protocol: str) -> list[str]:
    return os.environ[f"KONTIKI_{protocol}_ADDRESSES"].split(",")


def check_advertised() -> bool:
    """Clients that follow a node's private address would escape the disconnects."""
    # These imports are slow, and the other commands do not need them.
    from confluent_kafka.admin import AdminClient
    from grpc import insecure_channel
    from kurrentdbclient import KurrentDBClient

    from kontiki.v1.log_pb2 import MetadataRequest
    from kontiki.v1.log_pb2_grpc import LogStub

    bootstrap = os.environ["KONTIKI_BOOTSTRAP"].split(",")
    with insecure_channel(bootstrap[0]) as channel:
        nodes = LogStub(channel).Metadata(MetadataRequest()).nodes
    assert sorted(node.address for node in nodes) == bootstrap, nodes
    admin = AdminClient({"bootstrap.servers": addresses("KAFKA")[0]})
    brokers = admin.list_topics(timeout=10).brokers.values()
    assert sorted(f"{it.host}:{it.port}" for it in brokers) == addresses("KAFKA"), brokers
    with KurrentDBClient(f"kurrentdb://{addresses('KURRENTDB')[0]}?Tls=false") as client:
        members = sorted(f"{it.address}:{it.port}" for it in client.read_gossip())
    assert members == addresses("KURRENTDB"), members
    return True


def await_isolation() -> None:
    def reaches_no_peer(address: str) -> bool:
        with urllib.request.urlopen(f"http://{address}/metrics") as page:
            return b"\nkontiki_cluster_nodes_unreachable 2\n" in page.read()

    wait_until(check_advertised, retry_on=(Exception,))
    wait_until(lambda: any(map(reaches_no_peer, addresses("HTTP"))), "an isolation", pause_s=0.5)


def isolation_and_advertised_addresses(folder: Path) -> None:
    # This seed has a short first pause and a long first fault.
    flags = "--chaos --chaos-faults=isolate --chaos-interval=6s --chaos-seed=193"
    run(folder, 0, *flags.split(), "--", *THIS, "await_isolation")


def fail_deliveries() -> None:
    with kontiki.Client() as client:
        client.create_queue("dead", exist_ok=True)
        client.create_queue("jobs", settings={"dead_letter": "dead"}, exist_ok=True)
        limit = {"length_max": "1", "overflow": "drop-head"}
        client.create_queue("drops", settings=limit, exist_ok=True)
        releases = [client.release] * 3
        steps: list[tuple[str, list[Callable[[kontiki.Message], None]]]] = [
            ("jobs", [*releases, client.acknowledge]),
            ("jobs", [client.reject]),
            ("jobs", [client.reject]),
            ("drops", []),
            ("drops", []),
        ]
        for number, (queue, settlements) in enumerate(steps):
            client.send(queue, kontiki.OutgoingMessage("job", deduplication_id=str(number)))
            for settle in settlements:
                [message] = client.receive(queue, wait=60, lease=TIMEOUT_S)
                # A settlement whose response was lost fails when it is repeated.
                with suppress(kontiki.LeaseEndedError):
                    settle(message)
    log = Path(os.environ["KONTIKI_CHAOS_LOG"])
    earlier = log.read_text().count("\n")
    wait_until(lambda: log.read_text().count("\n") >= earlier + 2, "a kill")


def counts_survive_kills_and_exclude_earlier_runs(folder: Path) -> None:
    flags = ["--tls", "--data-dir=kept"]
    kills = [*ONE_NODE, "--chaos-faults=kill", "--chaos-interval=500ms"]
    counts = summary(run(folder, 0, *kills, *flags, "--", *THIS, "fail_deliveries"))
    assert counts["faults"] >= 2 and counts["findings"] >= 1, counts
    expected = {"redeliveries": 3, "dead letters": 2, "discards": 1}
    assert expected.items() <= counts.items(), counts
    describe = [KONTIKI, "queue", "describe", "jobs"]
    counts = summary(run(folder, 0, *NO_FAULT, *flags, "--", *describe))
    assert [counts[name] for name in ["faults", *expected]] == [0, 0, 0, 0], counts


def exit_statuses(folder: Path) -> None:
    assert summary(run(folder, 7, *NO_FAULT, "--", "sh", "-c", "exit 7"))["faults"] == 0
    assert summary(run(folder, 137, *NO_FAULT, "--", "sh", "-c", "kill -9 $$"))["faults"] == 0
    assert "cannot run ./missing" in run(folder, 127, *NO_FAULT, "--", "./missing")
    assert "--chaos-allow-outage" in run(folder, 2, "--chaos", "--nodes=2", "--", "true")
    assert "node 1 exited" in run(folder, 1, *NO_FAULT, "--set=no.such=1", "--", "true")


def signal_during_a_freeze(number: int, status: int, folder: Path) -> None:
    flags = [*ONE_NODE, "--chaos-faults=freeze", "--chaos-interval=1s"]
    with start(folder, *flags, "--", "sh", "-c", "sleep 600 & echo child $!; wait") as dev:
        dev.expect("child")
        node, child = re.findall(r"^(?:1|child) +(\d+)", dev.output(), re.MULTILINE)
        dev.until("a freeze", lambda: state(node) == "T")
        dev.process.send_signal(number)
        assert dev.wait() == status, dev.output()
    wait_until(lambda: state(node) == state(child) == "Z", "the end of all processes")
    wait_until(lambda: not os.listdir(folder / "tmp"), "the deletion of the data")


def terminal_input_and_ctrl_c(folder: Path) -> None:
    keyboard, terminal = pty.openpty()
    script = 'read line; echo "read $line"; exec sleep 600'
    command = ["setsid", "--ctty", *dev_command(*NO_FAULT, "--", "sh", "-c", script)]
    log = folder / "dev.log"
    with log.open("w") as file:
        dev = subprocess.Popen(command, stdin=terminal, stdout=file, env=environment(folder))
    try:
        os.write(keyboard, b"hello\n")
        wait_until(lambda: "read hello" in log.read_text(), "the command's output")
        os.write(keyboard, b"\x03")
        assert dev.wait(TIMEOUT_S) == 128 + signal.SIGINT
        assert summary(log.read_text())["discards"] == 0
    finally:
        dev.kill()


def ctrl_c_that_ends_the_command_first(folder: Path) -> None:
    script = "(sleep 0.005; kill -INT $PPID) & kill -INT $$"
    assert summary(run(folder, 130, *NO_FAULT, "--", "sh", "-c", script))["discards"] == 0


def node_that_exits_by_itself(folder: Path) -> None:
    with start(folder, *NO_FAULT, "--", "sh", "-c", "echo running; exec sleep 600") as dev:
        dev.expect("running")
        [node] = re.findall(r"^1 +(\d+)", dev.output(), re.MULTILINE)
        os.kill(int(node), signal.SIGKILL)
        assert dev.wait() == 1, dev.output()
    assert "node 1 exited" in dev.output() and summary(dev.output()) == {"faults": 0}


def main() -> None:
    checks: list[Callable[[Path], None]] = [
        isolation_and_advertised_addresses,
        counts_survive_kills_and_exclude_earlier_runs,
        exit_statuses,
        partial(signal_during_a_freeze, signal.SIGTERM, 128 + signal.SIGTERM),
        partial(signal_during_a_freeze, signal.SIGKILL, -signal.SIGKILL),
        terminal_input_and_ctrl_c,
        ctrl_c_that_ends_the_command_first,
        node_that_exits_by_itself,
        # These need the most CPU time, so they come after the other suites have started clusters.
        partial(guide, "two-steps", 1),
        partial(guide, "unit", 0),
    ]
    with tempfile.TemporaryDirectory() as root, ThreadPoolExecutor(3) as pool:
        for result in [pool.submit(it, Path(tempfile.mkdtemp(dir=root))) for it in checks]:
            result.result()


COMMANDS = {"await_isolation": await_isolation, "fail_deliveries": fail_deliveries}
COMMANDS.get(sys.argv[-1], main)()
