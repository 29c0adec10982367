"""The checks of the backups after each step of the operator."""

import contextlib
import dataclasses
import json
from collections.abc import Iterator

import events
import offsets
import queue_readers
from checks import Failure, equal, require
from drill_bucket import URL, Access
from drill_rights import check_restored_rights
from drill_world import DAY_S, EXPIRING_QUEUE, Backup, Drill, Snapshot, procedure
from execution import check_everything, settle
from queue_writers import LONG_S
from world import World

import kontiki

# It delivers a message only once.
LEASED_QUEUE = "last-attempt"


@procedure(0, lambda draw: {})
def hold_leases(drill: Drill) -> None:
    settings = {"attempts_max": "1", "retention_ms": "-1"}
    drill.clients.native.create_queue(LEASED_QUEUE, settings=settings)
    drill.holds_leases = True


@contextlib.contextmanager
def leasing(drill: Drill) -> Iterator[None]:
    """Keeps a message on its last attempt during the block, unless that leaves the cluster."""
    if not drill.holds_leases:
        yield
        return
    drill.clients.native.send(LEASED_QUEUE, b"hello")
    (message,) = drill.clients.native.receive(LEASED_QUEUE, lease=LONG_S)
    generation, drill.leased = drill.generation, message
    yield
    drill.leased = None
    if drill.generation == generation:
        drill.clients.native.acknowledge(message)


def check_returned(drill: Drill, world: World, leased: kontiki.Message) -> None:
    """The consumer of a lease stays behind, so its message must get the attempt again."""
    native = world.clients.native

    def receive() -> None:
        received = native.receive(LEASED_QUEUE, lease=LONG_S)
        equal("attempt", "a receive of the leased message", [it.id for it in received], [leased.id])
        native.acknowledge(*received)

    # If days have passed, the lease has expired.
    with contextlib.suppress(kontiki.LeaseEndedError):
        native.release(dataclasses.replace(leased, settled=None))
    world.eventually(receive)
    drill.reached["returned leases"] += 1


def await_retention(world: World) -> None:
    """Lets two records of a new topic expire, so that a whole sweep runs between them."""
    native, name = world.clients.native, "expiring"
    native.create_topic(name, partitions=1, settings={"retention_ms": "1"})

    def is_empty() -> None:
        (partition,) = native.describe_topic(name).partitions
        equal("retention", "the start of a new topic", partition.start_offset, partition.end_offset)

    with native.producer() as producer:
        for _ in range(2):
            producer.send(name, b"", timestamp_ms=world.cluster.now_ms()).result()
            world.eventually(is_empty)
    native.delete_topic(name)


def check_restored(
    drill: Drill, world: World, snapshot: Snapshot, is_planned: bool = False
) -> None:
    """Requires that a restored or promoted cluster has the snapshot after retention has run."""
    snapshot.load(world)
    if not is_planned:
        events.follow_restore(world, drill.position_max)
    if snapshot.leased:
        check_returned(drill, world, snapshot.leased)
    await_retention(world)
    check_everything(world)
    for topic in world.topics.values():
        offsets.check_lag(world, topic)
    queue = None if is_planned else world.queues.get(EXPIRING_QUEUE)
    if queue and queue.messages and queue.settings["retention_ms"] != "-1" and drill.clock_s:
        if drill.clock_s - snapshot.clock_s_max > DAY_S:
            equal("expired", "a receive", world.clients.native.receive(queue.name), [])
            drill.reached["restores of expired messages"] += 1
        world.cluster.command("grace", "deliver", queue.name)
    for queue in world.queues.values():
        queue_readers.check_queue(world, queue)
    world.cluster.check_counters()


def restore_command(drill: Drill, backup: Backup, target: str = "") -> list[str]:
    flags = drill.key_flags + ["--allow-expiry"] * (drill.mutant == "no-grace-period")
    target = target or str(drill.bucket.folder)
    return ["backup", "restore", target, f"--backup={backup.name}", *flags]


def rehearse(drill: Drill, backup: Backup) -> None:
    site = drill.scratch
    drill.note_positions()
    site.found(drill.clock_s)
    world = World(site, "", drill.patience_s, settle)
    with contextlib.closing(site), contextlib.closing(world.clients):
        site.command(*restore_command(drill, backup))
        check_restored_rights(drill, site, backup.snapshot.rights, f"restored from {backup.name}")
        try:
            check_restored(drill, world, backup.snapshot)
            events.check_resumes(world, drill.position_max)
        except Failure as failure:
            raise Failure("restored", f"{backup.name}: {failure}") from None
    drill.reached["backups restored"] += 1


def verify(drill: Drill, backup: Backup) -> None:
    """Requires that `verify` fails exactly if the drill has damaged a file of the backup."""
    # The check must not tell later commands of damage that the operator has not looked for.
    access = Access(is_read_only=True)
    words = "backup", "verify", URL, f"--backup={backup.name}", *drill.key_flags
    done = drill.cluster.run(*words, env=drill.bucket.grant(access))
    is_new = not backup.files
    backup.files |= {it for it in access.reads if it.endswith(".zst")}
    backup.files.add(f"{backup.name}/manifest.json")
    damaged = backup.files & drill.damaged.keys()
    backup.is_intact = done.returncode == 0
    detail = f"{backup.name} has the damaged files {sorted(damaged)}: {done.stderr or done.stdout}"
    require(backup.is_intact != bool(damaged), "verify", detail)
    if is_new:
        avoidable = {it: drill.damaged[it] for it in damaged - backup.excused}
        require(not avoidable, "base", f"{backup.name} builds on the damaged files {avoidable}")


def check_backups(drill: Drill, stored: dict[str, int]) -> None:
    """Checks each backup that is listed as complete, unless nothing has changed for it."""
    listing = drill.cluster.command("backup", "list", drill.bucket.folder, "--output=json")
    complete = {it["backup"]: it for it in json.loads(listing) if it["state"] == "complete"}
    equal("list", "the set of unknown backups", complete.keys() - drill.backups.keys(), set())
    for name, backup in drill.backups.items():
        if name not in complete:
            backup.is_intact, backup.checked = False, None
        elif backup.checked != (drill.clock_s, {it: stored.get(it) for it in backup.files}):
            backup.cluster_id = complete[name]["cluster_id"]
            backup.is_full = not complete[name]["incremental"]
            verify(drill, backup)
            if backup.is_intact:
                rehearse(drill, backup)
            backup.checked = drill.clock_s, {it: stored.get(it) for it in backup.files}


def check_store(drill: Drill) -> None:
    """Also requires that only damage or a newer backup replaces a cluster's newest intact one."""
    stored = drill.bucket.checksums()
    if drill.checked == (drill.clock_s, stored):
        return
    drill.checked = drill.clock_s, stored
    undamaged = (it for it in drill.intact() if not it.files & drill.damaged.keys())
    best = {it.generation: it for it in undamaged}
    check_backups(drill, stored)
    for generation, before in best.items():
        left = [it for it in drill.intact() if it.generation == generation]
        detail = f"{before.name} is gone, and the intact backups are {[it.name for it in left]}"
        require(left and left[-1].number >= before.number, "best", detail)
