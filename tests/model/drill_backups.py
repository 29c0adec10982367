"""The operator's backups and restores, and what happens to the store and the clocks."""

import functools
import json
import os
import shutil

import offsets
import queue_writers
import topic_readers
from checks import equal, require
from drill_bucket import URL, Access
from drill_checks import check_restored, check_store, leasing, restore_command, verify
from drill_rights import take_over_rights
from drill_world import DAY_S, EXPIRING_QUEUE, Backup, Drill, Site, finish, procedure
from harness import TIMEOUT_S
from plan import Arguments, Draw
from topic_model import Topic

from kontiki.v1 import groups_pb2

# Slightly more than the network writes of a restore.
RESTORE_WRITES = 96


def register(drill: Drill) -> None:
    """Gives the current state of the model to the backups that have just begun."""
    with drill.bucket.lock:
        names = {it.partition("/")[0] for it in drill.bucket.paths()}
        names |= drill.held[1].names if drill.held else set()
    # Only reading a file reveals a changed byte. An intact full backup supersedes that file.
    own = (it for it in drill.intact() if it.generation == drill.generation)
    newest_full = max((it.number for it in own if it.is_full), default=0)
    excused = {
        path
        for path, kind in drill.damaged.items()
        if kind == "flipped" and drill.backups[path.partition("/")[0]].number >= newest_full
    }
    for name in sorted(it for it in names - drill.backups.keys() if not it.startswith(".")):
        number, snapshot = len(drill.backups), drill.snapshot()
        drill.backups[name] = Backup(name, number, drill.generation, snapshot, set(excused))


def draw_backup(draw: Draw) -> Arguments:
    return {"incremental": draw.chance(0.6), "keep": draw.one(0, 0, 1, 1, 2, 2, 3)}


def create_flags(drill: Drill, incremental: bool, keep: int) -> list[str]:
    return ["--incremental"] * incremental + [f"--keep={keep}"] * bool(keep) + drill.key_flags


@procedure(6, lambda draw: draw_backup(draw) | {"via": draw.feature("directory", "s3")})
def back_up(drill: Drill, incremental: bool, keep: int, via: str, error_s: int = 0) -> None:
    target = URL if via == "s3" else drill.bucket.folder
    env = drill.bucket.grant(Access()) | {"DRILL_CLOCK_S": str(drill.clock_s + error_s)}
    flags = create_flags(drill, incremental, keep)
    with leasing(drill):
        done = drill.cluster.run("backup", "create", target, *flags, "--output=json", env=env)
        require(done.returncode == 0, "command", f"backup create {flags}: {done.stderr}")
        register(drill)
    created = json.loads(done.stdout)
    backup = drill.backups[created["backup"]]
    drill.reached["backups pruned"] += len(created.get("deleted", ()))
    drill.reached["overlaps"] += bool(drill.held)
    check_store(drill)
    require(backup.checked, "list", f"the new backup {backup.name} is not listed as complete")
    if backup.is_intact and not error_s:
        check_default(drill, backup)


def check_default(drill: Drill, newest: Backup) -> None:
    """Without a name, a command must use the newest backup, or refuse to choose."""
    env = drill.bucket.grant(Access(is_read_only=True))
    done = drill.cluster.run("backup", "verify", URL, *drill.key_flags, "--output=json", env=env)
    if done.returncode == 0:
        equal("newest", "the default backup", json.loads(done.stdout)["backup"], newest.name)
    else:
        require(drill.damaged or drill.reached["wrong clocks"], "newest", done.stderr)


def hold(drill: Drill, write: int, *words: str) -> None:
    resume(drill)
    access = Access(hold_at=write)
    program = drill.cluster.spawn("held", *words, **drill.bucket.grant(access))
    drill.held = program, access
    program.until("a write", lambda: access.is_held or program.process.poll() is not None)
    register(drill)
    if not access.is_held:
        resume(drill)


@procedure(
    3,
    lambda draw: {
        **draw_backup(draw),
        "incremental": draw.chance(0.4),
        "write": draw.random.randint(1, draw.one(6, 20)),
    },
)
def start_backup(drill: Drill, incremental: bool, keep: int, write: int) -> None:
    """Runs a backup up to this write to the store. The following steps overlap with it."""
    hold(drill, write, "backup", "create", URL, *create_flags(drill, incremental, keep))


@procedure(0, lambda draw: {})
def resume(drill: Drill) -> None:
    if drill.held:
        program, access = drill.held
        access.released.set()
        program.process.wait(TIMEOUT_S)
        # It may refuse to complete a backup whose files the drill has damaged meanwhile.
        if not access.is_disturbed:
            finish(program)
        register(drill)
        if "later point in time" in program.output():
            drill.reached["backups continued after a restart"] += 1
            *_, own = (it for it in drill.backups.values() if it.name in access.names)
            own.snapshot = drill.snapshot()
        drill.kill_held()
        check_store(drill)


@procedure(0, lambda draw: {})
def kill(drill: Drill) -> None:
    drill.reached["killed backups and prunes"] += bool(drill.held)
    drill.kill_held()


@procedure(2, lambda draw: {"keep": draw.one(1, 1, 2), "write": draw.one(0, 0, *range(1, 9))})
def prune(drill: Drill, keep: int, write: int) -> None:
    """Makes a dry run, and then prunes up to this write, or to the end for 0."""
    if not (intact := drill.intact()):
        return
    if drill.mutant == "prune-trusts-newest":
        prune_by_name(drill, keep)
        return
    flags = [f"--keep={keep}", f"--cluster-id={intact[-1].cluster_id}", *drill.key_flags]
    words = "backup", "prune", str(drill.bucket.folder), *flags
    before = drill.bucket.checksums()
    drill.cluster.command(*words, "--dry-run")
    # A held command may still complete its earlier writes.
    if not drill.held:
        equal("dry-run", "the store", drill.bucket.checksums(), before)
    if write:
        hold(drill, write, "backup", "prune", URL, *flags)
    else:
        drill.cluster.command(*words)


def prune_by_name(drill: Drill, keep: int) -> None:
    """Keeps the cluster's newest backups and their bases, whether or not they are intact."""
    own = [it for it in drill.backups.values() if it.checked and it.generation == drill.generation]
    needed = {path.partition("/")[0] for it in own[-keep:] for path in it.files}
    for name in {it.name for it in own} - needed:
        shutil.rmtree(drill.bucket.folder / name)


@procedure(
    5,
    lambda draw: {
        "age": draw.one(0, 0, 0, 1, 2),
        "file": draw.one(*["shard-"] * 6, "index/", "manifest"),
        "rank": draw.one(0, 0, 0, 0, 0, 1, 2),
        "kind": draw.feature("flipped", "flipped", "flipped", "truncated", "lost"),
        "is_noticed": draw.chance(0.3, "noticed-damage"),
    },
)
def damage(drill: Drill, age: int, file: str, rank: int, kind: str, is_noticed: bool) -> None:
    """Damages a file that a backup needs. 0 selects the newest backup and its largest file."""
    if not (intact := drill.intact()):
        return
    backup, folder = intact[-1 - age % len(intact)], drill.bucket.folder
    paths = sorted(it for it in backup.files if f"/{file}" in it)
    paths.sort(key=lambda it: -(folder / it).stat().st_size)
    path = paths[rank % len(paths)]
    data, times = bytearray((folder / path).read_bytes()), (folder / path).stat()
    data[len(data) // 2] ^= 0x80
    (folder / path).write_bytes(data[: len(data) // 2] if kind == "truncated" else data)
    os.utime(folder / path, ns=(times.st_atime_ns, times.st_mtime_ns))
    if kind == "lost":
        drill.bucket.delete(path)
    drill.damaged[path] = f"{kind} and reported" if is_noticed else kind
    drill.reached["damaged files"] += 1
    # A running command may have checked the file already.
    for it in drill.backups.values():
        it.excused.add(path)
    if drill.held:
        drill.held[1].is_disturbed = True
    if is_noticed:
        words = "backup", "verify", str(folder), f"--backup={backup.name}", *drill.key_flags
        require(drill.cluster.run(*words).returncode, "verify", f"{path} is {kind}, but passes")


@procedure(1, lambda draw: {})
def rotate_key(drill: Drill) -> None:
    drill.cluster.command("key", "rotate", drill.key_file)
    if drill.key_flags:
        drill.reached["key rotations"] += 1
        for backup in drill.intact():
            verify(drill, backup)


@procedure(1, lambda draw: {"graceful": draw.chance(0.5)})
def restart_nodes(drill: Drill, graceful: bool) -> None:
    drill.disconnect()
    for node in drill.cluster.listeners:
        drill.cluster.stop(node, graceful)
        drill.cluster.start()


def set_clock(drill: Drill, clock_s: int) -> None:
    """Restarts the cluster at another time, and applies the expiry that is due to the model."""
    resume(drill)
    is_days_later = clock_s - drill.clock_s > DAY_S
    if is_days_later:
        # After a wrong clock, the docs do not define the age of these messages.
        queue_writers.purge(drill, EXPIRING_QUEUE)
    drill.disconnect()
    drill.clock_s_max = max(drill.clock_s_max, clock_s)
    drill.cluster.start_at(clock_s)
    drill.cluster.wait_until_healthy()
    if is_days_later:
        for topic in drill.topics.values():
            expire(drill, topic)


def expire(drill: Drill, topic: Topic) -> None:
    """Waits for retention, which also shows that a grace period ends."""
    retention_ms = int(topic.settings["retention_ms"])
    request = groups_pb2.ResetOffsetsRequest(group=topic.name)
    for number, partition in enumerate(topic.partitions):
        for it in partition.visible():
            age_ms = drill.cluster.now_ms() - (it.timestamp_ms or 0)
            if topic.has_policy("delete") and 0 <= retention_ms < age_ms:
                partition.start_min = partition.start_max = it.offset + 1
            it.may_be_removed |= topic.compacts and it.payload.value is None
        if partition.committed is not None:
            partition.committed = max(partition.committed, partition.start_min)
            request.offsets.add(topic=topic.name, partition=number, offset=partition.committed)
    drill.eventually(functools.partial(topic_readers.check_offsets, drill, topic))
    if request.offsets:
        # A consumer would have kept its group from expiring.
        drill.clients.call("Groups/ResetOffsets", request, groups_pb2.ResetOffsetsResponse)
        offsets.check_lag(drill, topic)


# No sum of these is near a retention period or the grace period.
@procedure(1.5, lambda draw: {"days": draw.one(2, 4, 8, 8, 40)})
def pass_days(drill: Drill, days: int) -> None:
    set_clock(drill, drill.clock_s + days * DAY_S)
    drill.clock_s += days * DAY_S
    drill.bucket.age(days * DAY_S)


@procedure(
    1.5,
    lambda draw: {
        **draw_backup(draw),
        "hours": draw.one(-720, -3, 3, 720),
        "on_nodes": draw.chance(0.8),
    },
)
def back_up_with_wrong_clock(
    drill: Drill, incremental: bool, keep: int, hours: int, on_nodes: bool
) -> None:
    drill.reached["wrong clocks"] += 1
    if on_nodes:
        set_clock(drill, drill.clock_s + hours * 3600)
    back_up(drill, incremental, keep, "s3", hours * 3600)
    if on_nodes:
        set_clock(drill, drill.clock_s)


def check_not_half_restored(site: Site) -> None:
    """A cluster must report an unfinished restore, or else be usable."""
    if '"restoring"' not in site.run("cluster", "health", "--output=json").stdout:
        site.command("topic", "create", "trial", "--if-not-exists", "--timeout=2")
        site.command("topic", "delete", "trial", "--yes")


@procedure(
    1.5,
    lambda draw: {
        "age": draw.one(0, 0, 1, 2),
        "kills": [
            (draw.random.randint(1, RESTORE_WRITES), draw.one("command", "cluster"))
            for _ in range(2)
            if draw.chance(0.6, "interrupted-restores")
        ],
    },
)
def restore(drill: Drill, age: int, kills: list[tuple[int, str]], reissues: bool = True) -> None:
    """Continues on a new cluster with an earlier state."""
    resume(drill)
    if not (intact := drill.intact()):
        return
    backup, site = intact[-1 - age % len(intact)], drill.spare
    words = restore_command(drill, backup)
    site.found(drill.clock_s)
    for write, victim in kills:
        with site.stopped_at(write, *words) as program:
            require(not program.process.poll(), "command", program.output())
            drill.reached["killed restores"] += program.process.poll() is None
        if victim == "cluster":
            site.start_at(drill.clock_s)
        drill.eventually(lambda: check_not_half_restored(site))
    site.command(*words)
    site.wait_until_healthy()
    drill.move_to_spare()
    take_over_rights(drill, backup.snapshot.rights, reissues)
    check_restored(drill, drill, backup.snapshot)


@procedure(0, lambda draw: {"graceful": draw.chance(0.5)})
def recover(drill: Drill, graceful: bool, reissues: bool = True) -> None:
    """Continues on a new cluster with a backup from the data directories of all nodes."""
    resume(drill)
    old, new = drill.cluster, drill.spare
    target = drill.folder / f"recovered-{drill.generation}"
    with leasing(drill):
        drill.disconnect()
        for node in old.listeners:
            old.stop(node, graceful)
        directories = (old.data / str(node) for node in old.listeners)
        old.command("recover", *directories, f"--to={target}", f"--work-dir={drill.folder}")
        new.found(drill.clock_s)
        new.command("backup", "restore", target)
        new.wait_until_healthy()
        drill.move_to_spare()
        take_over_rights(drill, drill.rights, reissues)
        check_restored(drill, drill, drill.snapshot())
    drill.reached["recoveries"] += 1
