"""Child processes, their resource use, and the programs that the comparison installs."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path

from harness import Failure, Word

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ["KONTIKI_CACHE"]) / "compare"
NATS_VERSION = "2.15.3"
KAFKA_VERSION = "4.4.0"
PERF_TEST_VERSION = "2.22.1"
# Only other tools of the same artifact need these groups.
UNUSED_GROUPS = (
    "-org.eclipse.jetty",
    "-org.eclipse.jetty.ee10",
    "-org.glassfish.jersey.containers",
    "-org.glassfish.jersey.inject",
    "-org.rocksdb",
)
KAFKA_TOOLS = (f"org.apache.kafka:kafka-tools:{KAFKA_VERSION}", *UNUSED_GROUPS)
PERF_TEST = (f"com.rabbitmq:perf-test:{PERF_TEST_VERSION}",)
# The process ids of the loops that `idle_polling` runs.
IDLE_LOOPS: set[int] = set()


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def run(*command: Word, env: Mapping[str, str] | None = None) -> str:
    """Runs a command to its end, and returns its output."""
    done = subprocess.run(
        command,
        env={**os.environ, **(env or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    if done.returncode:
        raise Failure(f"{command[0]} failed:\n{(done.stdout + done.stderr)[-2000:]}")
    return done.stdout.strip()


@cache
def script(name: str, *words: str) -> str:
    return run(HERE.parents[1] / "scripts" / name, *words)


def java(artifacts: Iterable[str]) -> list[Word]:
    return [Path(script("tool", "java")) / "java", "-cp", script("jars", *artifacts)]


def nats_server() -> Path:
    """Compiles NATS once. Debian's release has no `sync_interval`."""
    program = CACHE / f"nats-{NATS_VERSION}" / "nats-server"
    if not program.exists():
        progress(f"compiling NATS {NATS_VERSION}")
        module = f"github.com/nats-io/nats-server/v2@v{NATS_VERSION}"
        env = {"GOBIN": str(program.parent), "CGO_ENABLED": "0", "GOTOOLCHAIN": "local"}
        run(Path(script("tool", "go")) / "go", "install", module, env=env)
    return program


def descendants(roots: Iterable[int]) -> list[int]:
    children: dict[int, list[int]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            parent = int(stat.read_text().rpartition(")")[2].split()[1])
            children.setdefault(parent, []).append(int(stat.parent.name))
    found = [child for root in roots for child in children.get(root, [])]
    for pid in found:
        found += children.get(pid, [])
    return found


def send_signal(roots: list[int], number: signal.Signals) -> None:
    for pid in roots + descendants(roots):
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def cpu_seconds(pids: Iterable[int]) -> float:
    # The id that clock_getcpuclockid(3) returns. /proc has a resolution of only 10 ms.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def machine_cpu_seconds() -> float:
    """Returns the time for which the cores were not idle, from an arbitrary origin."""
    # A tickless kernel measures the idle time, but only samples the other columns.
    idle_ticks = sum(map(int, Path("/proc/stat").read_text().split()[4:6]))
    idle_s = idle_ticks / os.sysconf("SC_CLK_TCK") + cpu_seconds(IDLE_LOOPS)
    return time.monotonic() * (os.cpu_count() or 1) - idle_s


def steal_seconds() -> float:
    """Returns the time for which the average virtual core has waited for its host."""
    ticks = int(Path("/proc/stat").read_text().split()[8])
    return ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


@contextmanager
def idle_polling() -> Iterator[None]:
    """Keeps the cores from halting, with loops that any other process preempts."""
    with ExitStack() as stack:
        for core in os.sched_getaffinity(0):
            command = ["sh", "-c", "while kill -0 $PPID; do :; done"]
            loop = stack.enter_context(subprocess.Popen(command))
            stack.callback(loop.kill)
            IDLE_LOOPS.add(loop.pid)
            stack.callback(IDLE_LOOPS.remove, loop.pid)
            os.sched_setaffinity(loop.pid, {core})
            os.sched_setscheduler(loop.pid, os.SCHED_IDLE, os.sched_param(0))
        yield


def proportional_mib(pids: Iterable[int]) -> float:
    """Returns the total proportional set size, which counts the shared program once."""
    totals = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    return sum(int(it.partition("\nPss:")[2].split()[0]) for it in totals) / 1024


def anonymous_mib(pids: Iterable[int]) -> float:
    """Returns the total resident memory that no file backs."""
    totals = (Path(f"/proc/{pid}/status").read_text() for pid in pids)
    return sum(int(it.partition("\nRssAnon:")[2].split()[0]) for it in totals) / 1024


def disk_bytes(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.lstat(os.path.join(parent, name)).st_blocks * 512
    return total
