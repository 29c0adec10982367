"""The state of one drill: its clusters, its calendar, and what it knows about each backup."""

import contextlib
import copy
import functools
import os
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from checks import eventually, require
from clients import Clients
from cluster import Cluster
from drill_bucket import Access, Bucket
from drill_logins import ADMINISTRATOR, PASSWORD, Credentials, Table
from event_model import Store
from execution import settle
from harness import TIMEOUT_S, Program, Word, wait_until
from plan import Arguments, Draw, F, operation
from queue_model import Queue
from topic_model import Topic
from world import World

import kontiki

DAY_S = 86_400
# Its messages expire after a day.
EXPIRING_QUEUE = "q1"
SETTINGS = (
    "broker.timers.retention_check_ms=50",
    "broker.timers.expiry_check_ms=50",
    # A drill starts many nodes that store little.
    "cluster.check_ms=100",
    "segments.preallocate=false",
)
# The weights of the operator's operations.
PROCEDURES: dict[str, float] = {}


def procedure(weight: float, draw: Callable[[Draw], Arguments]) -> Callable[[F], F]:
    """Registers an operation that only the drill draws."""

    def register(run: F) -> F:
        PROCEDURES[run.__name__] = weight
        return operation("", 0, draw)(run)

    return register


def compile_preload(folder: Path) -> Path:
    source, library = Path(__file__).with_name("drill_preload.c"), folder / "preload.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, source, "-ldl"], check=True)
    return library


class Site(Cluster):
    """A cluster whose nodes and commands have a shifted wall clock, and log in as administrator."""

    def __init__(
        self, folder: Path, nodes: int, preload: Path, shards: int, credentials: Credentials
    ) -> None:
        settings = *SETTINGS, f"cluster.shards={shards}", *credentials.settings()
        super().__init__(folder, *settings, nodes=nodes)
        self.ca_file = credentials.authority
        self.login = {"KONTIKI_USER": ADMINISTRATOR, "KONTIKI_PASSWORD": PASSWORD}
        self.environment |= {"LD_PRELOAD": str(preload), "DRILL_CLOCK_S": "0"}

    def now_ms(self) -> int:
        return super().now_ms() + 1000 * int(self.environment["DRILL_CLOCK_S"])

    def start_at(self, clock_s: int) -> None:
        """Kills and starts all nodes: a running cluster would follow the clock only slowly."""
        self.close()
        self.environment["DRILL_CLOCK_S"] = str(clock_s)
        for node in self.listeners:
            self.start_node(node)
        wait_until(self.is_ready, "readiness", retry_on=(OSError,))

    def is_ready(self) -> bool:
        self.check_running()
        return all(self.get("/readyz", node)[0] == 200 for node in self.listeners)

    def wait_until_healthy(self) -> None:
        # `--wait` checks only once a second.
        words = "cluster", "health", f"--nodes={len(self.listeners)}"
        for node in self.listeners:
            eventually(functools.partial(self.command, *words, node=node), 60)

    def found(self, clock_s: int) -> None:
        self.destroy()
        self.start_at(clock_s)
        self.wait_until_healthy()

    def spawn(self, log: str, *words: Word, **variables: str) -> Program:
        env = self.client_environment() | variables
        return Program(self.folder / f"{log}.log", self.binary, *words, env=env)

    @contextlib.contextmanager
    def stopped_at(self, write: int, *words: Word) -> Iterator[Program]:
        """Runs a command up to this network write or its end, and kills it after the block."""
        program = self.spawn("stopped", *words, DRILL_STOP_AT=str(write))
        flags = os.WEXITED | os.WSTOPPED | os.WNOWAIT | os.WNOHANG
        try:
            wait_until(lambda: os.waitid(os.P_PID, program.process.pid, flags), "a command")
            yield program
        finally:
            program.kill()


def finish(program: Program, allowed_status: int = 0) -> None:
    try:
        status = program.process.wait(TIMEOUT_S)
    finally:
        program.kill()
    detail = f"the {program.log.stem} command exited with status {status}: {program.output()}"
    require(status in (0, allowed_status), "command", detail)


@dataclass
class Snapshot:
    topics: dict[str, Topic]
    queues: dict[str, Queue]
    store: Store | None
    # The largest shift that a node's clock has had, so no message is newer.
    clock_s_max: int
    rights: Table
    # A message that is leased for its last attempt.
    leased: kontiki.Message | None

    def load(self, world: World) -> None:
        data = self.topics, self.queues, self.store
        world.topics, world.queues, world.store = copy.deepcopy(data)


@dataclass
class Backup:
    name: str
    # The true order of the points in time, whatever the clocks have shown.
    number: int
    # The `Drill.generation` of its cluster.
    generation: int
    snapshot: Snapshot
    # The damaged files that its command had no reason to distrust.
    excused: set[str]
    cluster_id: str = ""
    is_full: bool = False
    # The files that a restore reads, once it has been listed as complete.
    files: set[str] = field(default_factory=set)
    is_intact: bool = False
    # The day and the checksums of the last check.
    checked: object = None


class Drill(World):
    cluster: Site

    def __init__(
        self, folder: Path, preload: Path, patience_s: float, nodes: int = 1, shards: int = 1
    ) -> None:
        self.credentials = Credentials(folder / "credentials")
        common = preload, shards, self.credentials
        super().__init__(Site(folder / "south", nodes, *common), "", patience_s, settle)
        # The cluster that a restore or a switch moves to, and the one that checks backups.
        self.spare = Site(folder / "north", nodes, *common)
        self.scratch = Site(folder / "scratch", 1, *common)
        self.folder = folder
        self.bucket = Bucket(folder / "backups")
        self.key_file = folder / "backup.key"
        self.key_flags: list[str] = []
        # The time that the drill has skipped.
        self.clock_s = self.clock_s_max = 0
        self.generation = 0
        # The highest position of an event when a cluster was last replaced or restored.
        self.position_max = 0
        self.backups: dict[str, Backup] = {}
        # The kind of damage, by path.
        self.damaged: dict[str, str] = {}
        self.held: tuple[Program, Access] | None = None
        # The day and the checksums of the store at the last check.
        self.checked: object = (0, {})
        self.rights: Table = {}
        # Whether a message is leased for its last attempt during backups and switches.
        self.holds_leases = False
        self.leased: kontiki.Message | None = None
        self.mutant = ""
        # The situations that were reached, since a step that does not apply does nothing.
        self.reached: Counter[str] = Counter()

    def snapshot(self) -> Snapshot:
        data = copy.deepcopy((self.topics, self.queues, self.store))
        return Snapshot(*data, self.clock_s_max, self.rights, self.leased)

    def intact(self) -> list[Backup]:
        """Returns the backups that the last check found intact, oldest first."""
        return [it for it in self.backups.values() if it.is_intact]

    def disconnect(self) -> None:
        """Call this before a node stops. The new clients connect on first use."""
        self.cluster.check_counters()
        self.producers.clear()
        self.clients.close()
        self.clients = Clients(self.cluster, 1)

    def note_positions(self) -> None:
        self.position_max = max(self.position_max, self.store.head if self.store else 0)

    def move_to_spare(self) -> None:
        self.note_positions()
        self.cluster, self.spare = self.spare, self.cluster
        self.disconnect()
        self.spare.check_counters()
        self.spare.destroy()
        self.generation += 1

    def kill_held(self) -> None:
        if self.held:
            (program, access), self.held = self.held, None
            program.kill()
            access.is_read_only = True
            access.released.set()

    def close(self) -> None:
        self.kill_held()
        self.producers.clear()
        # After a failure, the connections may be broken.
        with contextlib.suppress(Exception):
            self.clients.close()
        for site in (self.cluster, self.spare, self.scratch):
            site.close()
        self.bucket.close()
