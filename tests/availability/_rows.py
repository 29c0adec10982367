"""The faults and their limits. Each function runs one row, and returns its trial."""

import argparse
import json
import resource
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial

import _drain
from _faults import Syncs, cut, dropping, limited_cpu, limited_links
from _systems import ZONES, Kontiki, Layout, System
from _traffic import Kind
from _trial import Roles, Trial, at_metadata_leader, beside_metadata_leader
from harness import Failure, wait_until
from programs import BACKLOG_MESSAGE_BYTES

Options = argparse.Namespace

LINK_MBIT = 10
# With five data shards, each node leads one.
FIVE_NODES = Layout(5, ("cluster.shards=5",), has_tls=True)
THREE_ZONES = replace(FIVE_NODES, has_racks=True)
STORM_CLIENTS, STORM_CORES = 4000, 0.15
# The clients that write through another node once the leadership has moved.
THROUGH_OTHER_NODES = "librdkafka", "java", "pika-elsewhere"
# After it reconnects, a default worker waits for the name of its exclusive control queue, and then
# for a second in which other workers may respond.
CELERY_CONTROL = Kind(
    "celery-control",
    "celery",
    "amqp",
    {"worker_enable_remote_control": False, "flags": ["--without-mingle"]},
)
# A worker also waits until its events have reached every worker's gossip queue, on any shard.
CELERY_WITHOUT_EVENTS = replace(
    CELERY_CONTROL,
    settings={
        **CELERY_CONTROL.settings,
        "flags": ["--without-mingle", "--without-gossip", "--without-heartbeat"],
    },
)


def restart(options: Options) -> Trial:
    trial = Trial(options, [CELERY_CONTROL])
    with trial.during(nullcontext()):
        for turn, node in enumerate(trial.nodes, 1):
            trial.system.running.pop(node).stop()
            trial.system.start_node(node)
            trial.system.wait_until_ready()
            trial.hold(turn / 3)
    trial.require_pauses(2)
    for it in trial.clients:
        trial.require(not it.events("error"), f"{it.name}: a call failed")
    return trial


@contextmanager
def killed(system: System, nodes: Collection[int]) -> Iterator[None]:
    for node in nodes:
        system.running.pop(node).kill()
    yield
    for node in nodes:
        system.start_node(node)


def endure(trial: Trial, fault: AbstractContextManager[None], pause_s_max: float) -> Trial:
    with trial.during(fault):
        trial.hold()
    trial.require_pauses(pause_s_max)
    trial.require_stable_leaders()
    return trial


def kill(options: Options) -> Trial:
    trial = Trial(options, [CELERY_CONTROL])
    return endure(trial, killed(trial.system, [trial.victim]), 5)


def partition(options: Options, is_apart: bool = True, is_one_way: bool = False) -> Trial:
    """Cuts the victim off from the metadata's leader or, if it is that leader, from all peers."""
    assign = beside_metadata_leader if is_apart else at_metadata_leader
    trial = Trial(options, [CELERY_CONTROL], assign=assign)
    peers = [trial.other] if is_apart else trial.nodes[1:]
    return endure(trial, cut(trial.system, [trial.victim], peers, is_one_way), 10)


def zone_lost(options: Options) -> Trial:
    zone = ZONES[0]
    trial = Trial(options, [CELERY_CONTROL], assign=lambda _: Roles(zone, ZONES[2][0], zone[0]))
    return endure(trial, killed(trial.system, zone), 10)


def zone_link(options: Options) -> Trial:
    near, _, far = ZONES
    trial = Trial(options, [CELERY_CONTROL], assign=lambda _: Roles(near, far[0], far[0]))
    return endure(trial, cut(trial.system, near, far), 10)


def in_minority(system: System) -> Roles:
    """The clients' first node leads another shard than theirs, whose quorum is in its zone."""
    assert isinstance(system, Kontiki)
    shards = [it for shard, it in system.cluster.shards().items() if shard]
    for zone in ZONES[0], ZONES[2]:
        inside = [it for it in shards if {*zone} <= {*it["voters"]}]
        victims = [it["leader"] for it in inside if it["leader"] in zone]
        leaders = [it["leader"] for it in shards if it not in inside]
        if victims and leaders:
            other = next(it for it in system.nodes if it not in zone)
            return Roles(sorted(zone, key=lambda it: it != victims[0]), other, leaders[0])
    raise Failure(f"no zone has the leader and the quorum of a shard: {shards}")


def zone_split(options: Options) -> Trial:
    trial = Trial(options, [CELERY_WITHOUT_EVENTS], assign=in_minority)
    return endure(trial, cut(trial.system, trial.roles.first, trial.nodes[2:]), 10)


def require_latencies(trial: Trial) -> None:
    """Compares the time before the fault with the time from its 30th second."""
    start = trial.start + min(30, trial.seconds * 2 / 3)
    for it in trial.clients:
        healthy_s, median_s = (
            it.median_s(trial.started, trial.start),
            it.median_s(start, trial.repaired),
        )
        text = (
            f"{it.name}: median {1000 * median_s:.1f} ms, {median_s / healthy_s:.1f}x the healthy"
        )
        print(f"  {text} {1000 * healthy_s:.1f} ms")
        if it.name in THROUGH_OTHER_NODES:
            trial.require(median_s <= 2 * healthy_s, f"{text}; the limit is 2x", is_timed=True)
    trial.require_stable_leaders()


def slow_syncs(options: Options) -> Trial:
    syncs = Syncs()
    trial = Trial(options)
    time.sleep(min(20, trial.seconds / 3))
    with trial.during(syncs.slow(trial.system.running[trial.victim].process.pid, 0.4)):
        trial.hold()
    print(f"  {syncs.delayed} syncs were delayed")
    trial.require(syncs.delayed, "no sync was delayed")
    require_latencies(trial)
    return trial


def packet_loss(options: Options) -> Trial:
    trial, fifth = Trial(options), "meta protocol ip numgen random mod 5 0"
    time.sleep(min(20, trial.seconds / 3))
    with trial.during(dropping(trial.system, trial.victim, fifth, fifth)):
        trial.hold()
    require_latencies(trial)
    return trial


def full_links(options: Options, kind: Kind) -> Trial:
    trial = Trial(options, burst=kind)
    system, backup = trial.system, None
    with ThreadPoolExecutor() as pool, trial.during(limited_links(system, system.nodes, LINK_MBIT)):
        start, clock = time.monotonic(), time.time()
        time.sleep(trial.seconds / 9)
        if isinstance(system, Kontiki):
            words = "--output=json", "backup", "create", system.folder / "data/backups"
            backup = pool.submit(system.cluster.run, *words, timeout_s=600)
        time.sleep(max(0, start + 2 * trial.seconds - time.monotonic()))
    times = trial.bursts[0].first("acknowledged").values()
    trial.require_rate(times, start, LINK_MBIT * 1e6 / 8 / BACKLOG_MESSAGE_BYTES)
    if backup and (done := backup.result()).returncode:
        trial.require(False, f"the backup failed: {done.stderr[-300:]}")
    elif backup:
        began_s = json.loads(done.stdout)["time_ms"] / 1000 - clock
        print(
            f"  the backup was requested at {trial.seconds / 9:.0f} s, and began at {began_s:.0f} s"
        )
        trial.require(began_s < 2 * trial.seconds, "the backup began only after the fault")
    trial.require_stable_leaders()
    return trial


def storm(options: Options) -> Trial:
    def answered() -> set[str]:
        events = crowd.events("connected") + crowd.events("disconnected")
        return {detail.split()[0] for _, detail in events}

    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    kind = Kind("storm", "storm", "amqp", {"count": STORM_CLIENTS})
    trial = Trial(options, burst=kind, assign=beside_metadata_leader)
    crowd = trial.bursts[0]
    with trial.during(limited_cpu(trial.system.running[trial.victim].process.pid, STORM_CORES)):
        with suppress(Failure):
            wait_until(
                lambda: len(answered()) == STORM_CLIENTS, timeout_s=5 * trial.seconds, pause_s=1
            )
        waiting = STORM_CLIENTS - len(answered())
        trial.hold()
    times = [it for it in crowd.first("connected").values() if it < trial.repaired]
    lost = len(crowd.events("disconnected"))
    last_s = max(times, default=trial.start) - trial.start
    print(f"  {len(times)} clients were consuming after {last_s:.0f} s; {lost} were disconnected")
    trial.show(crowd, "disconnected", 1)
    trial.require(not lost, f"{lost} of {STORM_CLIENTS} clients were disconnected")
    trial.require(not waiting, f"{waiting} clients had no response in time", is_timed=True)
    for it in trial.clients:
        trial.require(not it.events("disconnected"), f"{it.name} was disconnected")
    return trial


@dataclass(frozen=True)
class Row:
    run: Callable[[Options], Trial]
    # The protocol that the broker must have, if any.
    protocol: str = ""
    layout: Layout = Layout()

    def suits(self, system: type[System]) -> bool:
        has_layout = system is Kontiki or self.layout == Layout()
        return has_layout and self.protocol in ("", *system.protocols)


THREE_NODE_ROWS = {
    "storm": Row(storm, "amqp"),
    "full-links-kafka": Row(
        partial(full_links, kind=Kind("librdkafka-backlog", "librdkafka_backlog", "kafka")), "kafka"
    ),
    "full-links-amqp": Row(
        partial(full_links, kind=Kind("pika-backlog", "pika_backlog", "amqp")), "amqp"
    ),
    "slow-syncs": Row(slow_syncs),
    "packet-loss": Row(packet_loss),
    "isolation": Row(partial(partition, is_apart=False)),
    "cut-link": Row(partition),
    "one-way": Row(partial(partition, is_one_way=True)),
    "kill": Row(kill),
    "restart": Row(restart),
}
# In each group, the longest come first, so that jobs end together.
ROWS = {
    **THREE_NODE_ROWS,
    "drain-50": Row(partial(_drain.drain, mbit=50), layout=_drain.LAYOUT),
    "drain-10": Row(partial(_drain.drain, mbit=10), layout=_drain.LAYOUT),
    **{f"five-{name}": replace(it, layout=FIVE_NODES) for name, it in THREE_NODE_ROWS.items()},
    "zone-lost": Row(zone_lost, layout=THREE_ZONES),
    "zone-link": Row(zone_link, layout=THREE_ZONES),
    # With racks, no zone would have the quorum of a shard.
    "zone-split": Row(zone_split, layout=FIVE_NODES),
}
