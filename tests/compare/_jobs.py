"""Jobs for the workers of a share group, in each client library.

A program gets the addresses, the topic, the number of workers, and a workload's `job_ms` and
`bad_every`. A worker processes each poll as a whole, as in one database transaction. If that
succeeds, it prints "done" and the numbers of the jobs. Otherwise, it releases them all.
"""

import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from _clients import Program
from _processes import CACHE, HERE, KAFKA_TOOLS, java, run, script
from harness import Failure, Word

WORKERS = 3
CLIENTS = ["Java", "librdkafka", "franz-go"]
RATE = "jobs/s"
FIGURES = [RATE, "good jobs not finished", "repeated jobs"]
# Longer than a lock lasts, so that an expired record can return.
STALL_S = 45


@dataclass(frozen=True)
class Workload:
    title: str
    partitions: int
    jobs: int
    job_ms: int = 0
    # The last of this many jobs always fails; 0 for none.
    bad_every: int = 0
    # The least ratio of the rates.
    target: float | None = None


WORKLOADS = {
    "share-slow": Workload("jobs of 40 ms", 3, 3000, job_ms=40, target=0.9),
    "share-failing": Workload("one bad job in 400", 3, 1200, bad_every=400),
    "share-leaders": Workload("instant jobs in 12 partitions", 12, 300_000),
}


@cache
def command(client: str) -> list[Word]:
    if client == "Java":
        return [*java(KAFKA_TOOLS), HERE / "ShareWorkers.java"]
    if client == "librdkafka":
        return [sys.executable, HERE / "share_workers.py"]
    program, module = CACHE / "share-workers", HERE.parent / "applications/go"
    build: list[Word] = ["build", "-C", module, "-o", program, HERE / "share_workers.go"]
    run(Path(script("tool", "go")) / "go", *build, env={"GOTOOLCHAIN": "local"})
    return [program]


class Workers:
    """A running program, and the jobs that it has finished."""

    def __init__(self, client: str, addresses: str, topic: str, load: Workload) -> None:
        self.load = load
        self.runs = Counter[int]()
        self.output = ""
        # When a job was last finished for the first time.
        self.progress_at = 0.0
        numbers = map(str, (WORKERS, load.job_ms, load.bad_every))
        self.program = Program(*command(client), addresses, topic, *numbers)
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self) -> None:
        for line in self.program.child.stdout or ():
            if not line.startswith("done "):
                self.output = (self.output + line)[-2000:]
                continue
            before = len(self.runs)
            self.runs.update(map(int, line.split()[1:]))
            if len(self.runs) > before:
                self.progress_at = time.monotonic()

    def measure(self, jobs: int, started: float) -> dict[str, float]:
        """Waits until all good jobs are finished, or no further one is."""
        good = jobs - (jobs // self.load.bad_every if self.load.bad_every else 0)
        while len(self.runs) < good and time.monotonic() < max(started, self.progress_at) + STALL_S:
            if self.program.child.poll() is not None:
                raise Failure(f"the workers have ended:\n{self.output}")
            time.sleep(0.1)
        self.close()
        finished = len(self.runs)
        rate = finished / (self.progress_at - started) if finished else 0
        values = rate, good - finished, self.runs.total() - finished
        return dict(zip(FIGURES, values, strict=True))

    def close(self) -> None:
        self.program.stop()
        self.reader.join()
