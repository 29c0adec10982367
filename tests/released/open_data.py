"""Opens the data of a released version with the program at $KONTIKI_BIN.

Usage: scripts/examples released RELEASE stored|power-cut|backup

Exits with 0 if everything is read as the release read it. Otherwise it prints the
differences, and the last line gives the reason. See tests/it/released/README.md.
"""

import doctest
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

import _access
import _amqp
import _aws
import _fields
import _kafka
import _level8
import _level10
import _native
from _cluster import TIMEOUT_S, Cluster
from _lagging import FIXTURES, FLOOR
from _rows import Rows, differences
from harness import Failure

# The feature level of each release's data.
RELEASES = {
    "2a7ad36": 7,
    "df33928": 8,
    "efd938e": 9,
    "efd938e-encrypted": 9,
    "61ffe77": 10,
    "61ffe77-encrypted": 10,
    "af276c0a": 11,
    "af276c0a-encrypted": 11,
}
# The feature level that the steps of a module need.
MODULE_LEVELS = {_level8.__name__: 8, _level10.__name__: 10}
WAYS = ["stored", "power-cut", "backup"]
DIFFERENCES_SHOWN_MAX = 30

# A backup has no secrets and no later writes, and a restore changes SQS message ids.
NOT_IN_BACKUP = re.compile(r"(secret|last)\.|sqs\.old\..*[0-9]\.MessageId ")

# Releases up to df33928 reported encryption by default, although nothing was encrypted.
CORRECTED = {
    f"sqs.{it}.SqsManagedSseEnabled 'true'": f"sqs.{it}.SqsManagedSseEnabled 'false'"
    for it in ("pay-dead.fifo", "mail", "mail-raw")
}

Step = Callable[[Cluster], Rows]

# In the order of expected.txt.
STEPS: list[Step] = [
    _native.read_topics,
    _native.read_queues,
    _native.read_names,
    _access.read_users,
    _native.read_bindings,
    _native.read_messages,
    _kafka.read_records,
    _kafka.read_groups,
    _kafka.read_settings,
    _amqp.read_definitions,
    _aws.read_queues,
    _aws.read_subscriptions,
    _level8.read_events,
    _level8.read_messages,
    # Steps that change the data must follow those that list it.
    _access.use_logins,
    _native.read_last_writes,
    _kafka.resume_group,
    _amqp.receive_stored,
    _amqp.use_bindings,
    _amqp.use_policy,
    _aws.receive_stored,
    _aws.use_filters,
    _level8.use_conditions_and_feed,
]
# These follow the check of the JSON fields, which describes the prepared transaction.
LAST_STEPS: list[Step] = [
    _level8.commit_prepared,
    _level10.resume_share_group,
    _level10.use_owner,
    _level10.read_journaled,
]


class Interrupt(BaseException):
    """Not an Exception, because client libraries catch those and retry."""


def interrupt(number: int, _frame: object) -> None:
    if number == signal.SIGALRM:
        raise Interrupt(f"timed out after {TIMEOUT_S} s")
    raise Interrupt(f"received {signal.Signals(number).name}")


def unpack(fixtures: Path, way: str, folder: Path) -> None:
    archive = fixtures / ("backup.tar.gz" if way == "backup" else "data.tar.gz")
    subprocess.run(["tar", "-xzf", archive, "-C", folder], check=True)
    if way == "power-cut":
        # The writes beyond the synced length then exist only in the journals.
        for line in (fixtures / "synced.txt").read_text().splitlines():
            log, length = line.split()
            os.truncate(folder / "data" / log, int(length))


def read_rows(cluster: Cluster, steps: list[Step]) -> list[str]:
    rows: list[str] = []
    for step in steps:
        if RELEASES[cluster.fixtures.name] < MODULE_LEVELS.get(step.__module__, 0):
            continue
        signal.alarm(TIMEOUT_S)
        try:
            rows += step(cluster)
        except (Exception, Interrupt) as error:
            if not isinstance(error, Failure):
                traceback.print_exc(file=sys.stdout)
            reason = str(error) if isinstance(error, Failure) else repr(error)
            raise Failure(f"{step.__module__}.{step.__name__}: {reason}") from error
        finally:
            signal.alarm(0)
    return rows


def expected_rows(fixtures: Path, way: str) -> list[str]:
    rows = (fixtures / "expected.txt").read_text(encoding="utf-8").splitlines()
    if RELEASES[fixtures.name] <= 8:
        rows = [CORRECTED.get(row, row) for row in rows]
    return [row for row in rows if way != "backup" or not NOT_IN_BACKUP.match(row)]


def check_fields(cluster: Cluster) -> list[str]:
    if not (cluster.fixtures / "fields.txt").exists():
        return []
    if doctest.testmod(_fields).failed:
        raise Failure("the comparison of JSON fields fails its own test")
    if path := os.environ.get("KONTIKI_RELEASED_WRITE_FIELDS"):
        _fields.record(cluster, Path(path))
        return []
    return _fields.check(cluster)


def check_level(cluster: Cluster) -> None:
    """A cluster raises itself to the floor before it is ready, and no further."""
    if (level := cluster.json("cluster describe")["feature_level"]) != FLOOR:
        raise Failure(f"the level is {level} instead of {FLOOR}")


def continue_backup(cluster: Cluster, backup: list[str]) -> None:
    """Adds an incremental backup to those that the release made of the same cluster."""
    unpack(cluster.fixtures, "backup", cluster.folder)
    flags = ["--incremental", "--full-every=36500d", "--keep=1", "--output=json"]
    created = json.loads(cluster.command("backup", "create", *backup, *flags))
    if not created["incremental"] or created["new_bytes"] == created["bytes"]:
        raise Failure(f"the backup uses no file of the release: {created}")
    if created["backup"] not in cluster.command("backup", "verify", *backup):
        raise Failure(f"the backup is not the newest one: {created}")


def check(fixtures: Path, way: str, folder: Path) -> str:
    """Returns a summary, or raises Failure."""
    unpack(fixtures, way, folder)
    cluster = Cluster(folder, fixtures, is_restored=way == "backup")
    backup = [str(folder / "backup")]
    if (fixtures / "backup.key").exists():
        # Git does not keep the permissions that a key file needs.
        key = Path(shutil.copy(fixtures / "backup.key", folder))
        key.chmod(0o600)
        backup.append(f"--key-file={key}")
        cluster.flags.append("--encrypt")
    if cluster.is_restored:
        cluster.command("backup", "verify", *backup)
    with cluster:
        if cluster.is_restored:
            cluster.command("backup", "restore", *backup)
        else:
            check_level(cluster)
        if way == "stored" and RELEASES[fixtures.name] >= 9:
            continue_backup(cluster, backup)
        rows = read_rows(cluster, STEPS)
        # This changes data that the steps read.
        fields = check_fields(cluster) if way == "stored" else []
        rows += read_rows(cluster, LAST_STEPS)
        receipt = cluster.fixture("receipt")
        ack = cluster.run("queue", "ack", "held", receipt, "--even-if-ended")
    if path := os.environ.get("KONTIKI_RELEASED_WRITE"):
        Path(path).write_text("\n".join(rows) + "\n", encoding="utf-8")

    expected = expected_rows(fixtures, way)
    problems = []
    if lines := differences(expected, rows):
        for line in lines[:DIFFERENCES_SHOWN_MAX]:
            print(line)
        problems.append(f"{len(lines)} rows are missing (-) or unexpected (+), first: {lines[0]}")
    if fields:
        print("\n".join(fields[:DIFFERENCES_SHOWN_MAX]))
        problems.append(f"{len(fields)} JSON fields are missing, first: {fields[0]}")
    if ack.returncode != 0:
        problems.append(f"the old receipt was refused: {ack.stderr}")
    if problems:
        raise Failure("; ".join(problems))
    return f"{len(expected)} rows are as expected, and the old receipt was accepted"


def main() -> int:
    release, way = sys.argv[1:] if len(sys.argv) == 3 else ("", "")
    if release not in RELEASES or way not in WAYS:
        arguments = f"{'|'.join(RELEASES)} {'|'.join(WAYS)}"
        print(f"usage: scripts/examples released {arguments}")
        return 2
    # As exceptions, these signals also stop the cluster and remove its folder.
    for number in signal.SIGALRM, signal.SIGINT, signal.SIGTERM:
        signal.signal(number, interrupt)
    try:
        with tempfile.TemporaryDirectory(prefix="kontiki-released.") as folder:
            summary = check(FIXTURES / release, way, Path(folder))
    except (Failure, Interrupt, OSError, subprocess.SubprocessError) as error:
        # On one line, because callers show the last line as the reason.
        print(f"{release} {way}: {' '.join(str(error).split())}")
        return 1
    print(f"{release} {way}: {summary}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
