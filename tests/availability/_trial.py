"""One cluster with running clients, during one fault."""

import argparse
import itertools
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

from _faults import unbundle_packets
from _systems import SYSTEMS, System
from _traffic import CLIENTS, Client, Kind
from harness import Failure, wait_until

# Ends the wait for clients that do not recover. It is below librdkafka's timers of five minutes.
PATIENCE_S = 120
# A node that is cut off still serves until its leases expire, which proves no recovery.
LEASES_S = 3
# A leadership may leave a node, and move once more if its first successor was also affected.
LEADER_CHANGES_MAX = 2
RATE_SHARE_MIN = 0.7


@dataclass(frozen=True)
class Roles:
    """The nodes that the clients use."""

    # The first addresses of the clients, in order. The remaining nodes follow.
    first: Sequence[int]
    # The first address of the client that prefers another node.
    other: int
    # It leads the clients' topics, queues and groups.
    leader: int


def at_metadata_leader(system: System) -> Roles:
    leader = system.metadata_leader()
    other = next(it for it in system.nodes if it != leader)
    return Roles([leader, other], other, leader)


def beside_metadata_leader(system: System) -> Roles:
    other, victim = at_metadata_leader(system).first
    return Roles([victim, other], other, victim)


class Trial:
    """The node `victim` has the clients' connections. `assign` chooses it in the new cluster.

    The client `burst` runs only during the fault.
    """

    def __init__(
        self,
        options: argparse.Namespace,
        controls: Sequence[Kind] = (),
        burst: Kind | None = None,
        assign: Callable[[System], Roles] = at_metadata_leader,
    ) -> None:
        self.options, self.seconds = options, float(options.seconds)
        self.misses: list[str] = []
        self.changes: dict[int, list[str]] = defaultdict(list)
        self.system = system = SYSTEMS[options.system](options.folder, options.layout)
        system.start()
        unbundle_packets(system)
        self.roles = roles = assign(system)
        self.nodes = [*roles.first, *(it for it in system.nodes if it not in roles.first)]
        self.victim, self.other = self.nodes[0], roles.other
        print(
            f"  node {self.victim} serves the clients, node {roles.leader} leads their data, "
            f"and node {system.metadata_leader()} the metadata"
        )
        chosen = [it for it in CLIENTS if it.name in options.clients]
        if not options.untimed:
            chosen += [it for it in controls if it.program in options.clients]
        kinds = [it for it in (*chosen, burst) if it and it.protocol in system.protocols]
        system.create({it.name: it.protocol for it in kinds}, roles.leader)
        self.clients = [self.start_client(it) for it in kinds if it is not burst]
        self.bursts = [self.start_client(it) for it in kinds if it is burst]
        for client in self.bursts:
            client.program.until("its start", partial(client.events, "ready"))
        for client in self.clients:
            client.program.until("its first messages", partial(client.has_progress, 0))
        if absent := self.wait_for(Client.is_connected, 5):
            print(f"  not connected to the node that they were given first: {absent}")
        self.started = self.start = self.repaired = self.end = time.monotonic()

    def start_client(self, kind: Kind) -> Client:
        nodes = self.nodes
        if kind.is_elsewhere:
            nodes = sorted(nodes, key=lambda it: (it != self.other, it == self.victim))
        if kind.protocol in ("kafka", "topic"):
            group = self.system.group(kind.name, self.roles.leader)
            kind = replace(kind, settings={"group.id": group, "auto.offset.reset": "earliest"})
        return Client(kind, self.system, nodes, self.options.java)

    def wait_for(self, is_done: Callable[[Client], object], timeout_s: float = PATIENCE_S) -> str:
        """Returns the names of the clients that do not meet a condition in time."""
        with suppress(Failure):
            wait_until(lambda: all(map(is_done, self.clients)), timeout_s=timeout_s, pause_s=0.5)
        return ", ".join(it.name for it in self.clients if not is_done(it))

    def require(self, holds: object, miss: str, is_timed: bool = False) -> None:
        if not holds and not (is_timed and self.options.untimed):
            self.misses.append(miss)

    def require_progress(self, when: str, since: float) -> None:
        stalled = self.wait_for(lambda it: it.has_progress(since))
        self.require(not stalled, f"no progress {when}: {stalled}")

    def hold(self, share: float = 1) -> None:
        """Lets a share of the fault's time pass. Untimed, it waits for progress instead."""
        seconds = LEASES_S if self.options.untimed else share * self.seconds
        time.sleep(max(0, self.start + seconds - time.monotonic()))
        if self.options.untimed:
            self.require_progress("during the fault", time.monotonic())

    def leaders(self) -> dict[int, tuple[int, int]]:
        """A node knows only its own shards, but any two nodes can be left out."""
        views = [self.system.leaders(it) for it in self.nodes[2:]]
        if not any(views):
            return self.system.leaders(self.other)
        # The highest term comes last, and so remains.
        return dict(sorted(it for view in views for it in view.items()))

    def watch_leaders(self, is_over: threading.Event) -> None:
        known = self.leaders()
        while known and not is_over.wait(1):
            for shard, (term, leader) in self.leaders().items():
                if term > known.get(shard, (0, 0))[0]:
                    known[shard] = term, leader
                    self.changes[shard].append(f"{leader} at {time.monotonic() - self.start:.0f} s")

    @contextmanager
    def during(self, fault: AbstractContextManager[object]) -> Iterator[None]:
        """Applies the fault. Afterwards it observes the recovery, and lets the consumers finish."""
        is_over, self.start = threading.Event(), time.monotonic()
        threading.Thread(target=self.watch_leaders, args=[is_over], daemon=True).start()
        with fault:
            for client in self.bursts:
                client.program.tell()
            yield
            self.repaired = time.monotonic()
            is_over.set()
        for client in self.bursts:
            client.program.tell()
        self.system.wait_until_ready()
        if not self.options.untimed:
            time.sleep(self.seconds / 9)
        self.require_progress("after the fault", self.repaired)
        self.end = time.monotonic()
        for client in self.clients:
            client.program.tell()
        self.clients += [it for it in self.bursts if it.events("acknowledged")]
        self.wait_for(lambda it: it.events("finished") and not it.missing())
        self.account()

    def pauses(self, client: Client) -> list[tuple[float, float]]:
        """Returns the longest pause of the producer and of the consumer, each with its start."""
        end = self.repaired if client in self.bursts else self.end
        return [client.pause(it, self.start, end) for it in ("acknowledged", "received")]

    def account(self) -> None:
        print(f"  the fault lasted {self.repaired - self.start:.0f} s")
        columns = ["producer's pause", "consumer's pause", "acknowledged", "lost", "duplicates"]
        columns += "errors", "disconnects", "exits"
        print(f"  {'':20}{'  '.join(columns)}")
        for it in self.clients:
            cells: list[object] = [
                f"{s:.1f} s at {at - self.start:3.0f}" for s, at in self.pauses(it)
            ]
            cells += len(it.first("acknowledged")), len(it.missing()), it.duplicates()
            cells += (len(it.events(name)) for name in ("error", "disconnected", "exited"))
            line = (f"{cell:>{len(name)}}" for cell, name in zip(cells, columns, strict=True))
            print(f"  {it.name:20}{'  '.join(line)}")
            lost = sorted(it.missing(), key=int)[:10]
            self.require(not lost, f"{it.name}: acknowledged, but never received: {lost}")
            self.require(not it.events("exited"), f"{it.name}: a worker exited")
        for it in self.clients:
            for name in "error", "disconnected", "exited":
                self.show(it, name)
        for shard, changes in sorted(self.changes.items()):
            print(f"  leaders of shard {shard}: node {', '.join(changes)}")

    def show(self, client: Client, name: str, start: int = 0) -> None:
        """Prints the most frequent details of an event, without their first `start` words."""
        events = [(at, it.split(" ", start)[-1][:170]) for at, it in client.events(name)]
        for text, count in Counter(text for _, text in events).most_common(2):
            at = min(at for at, it in events if it == text) - self.start
            print(f"  {client.name}, {name} {count}x from {at:.1f} s: {text}")

    def require_stable_leaders(self) -> None:
        for shard, changes in self.changes.items():
            miss = f"the leadership of shard {shard} changed {len(changes)} times"
            self.require(len(changes) <= LEADER_CHANGES_MAX, miss, is_timed=True)

    def require_rate(self, times: Collection[float], start: float, possible_per_s: float) -> None:
        """Judges each third of a limit on links, which lasts twice as long as other faults."""
        period_s = 2 * self.seconds / 3
        for begin, end in itertools.pairwise(it * period_s for it in range(4)):
            share = sum(begin <= it - start < end for it in times) / (possible_per_s * period_s)
            text = f"{share:.2f} of the possible rate from {begin:.0f} to {end:.0f} s"
            print(f"  {text}")
            self.require(share >= RATE_SHARE_MIN, f"{text}; the limit is {RATE_SHARE_MIN}", True)

    def require_pauses(self, limit_s: float) -> None:
        """A consumer whose pause is due to its own timers is judged through its control."""
        names = {it.name for it in self.clients}
        for it in self.clients:
            pause_s, at = max(self.pauses(it))
            is_recovered = not at < self.start + limit_s < self.repaired < at + pause_s
            self.require(is_recovered, f"{it.name}: no progress during the fault")
            if f"{it.name}-control" in names:
                pause_s = self.pauses(it)[0][0]
            miss = f"{it.name}: a pause of {pause_s:.1f} s; the limit is {limit_s} s"
            self.require(pause_s <= limit_s, miss, is_timed=True)
