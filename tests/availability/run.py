"""Runs each row in a process and namespaces of its own; see scripts/availability."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import java
from _readers import READERS, WRITE_BYTES_MAX
from _rows import ROWS
from _systems import SYSTEMS
from _traffic import CLIENTS
from harness import log_tails
from network import Skipped

SKIPPED = 77
# A backlog of smaller messages would measure the clients' CPU time instead of the link.
MESSAGE_BYTES_MIN = 1000
# The end of a PID namespace's first process ends all others, whatever state the row is in.
UNSHARE = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
UNSHARE += ["--map-root-user"] if os.geteuid() else []


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/availability")
    add, names = parser.add_argument, [it.name for it in CLIENTS]
    add("rows", nargs="*", metavar="ROW", help=f"a name or its start: {', '.join(ROWS)}")
    add("--system", choices=SYSTEMS, default="kontiki", help="the broker (kontiki)")
    add(
        "--seconds", type=int, default=90, metavar="N", help="of a fault (90); limited links: twice"
    )
    add("--jobs", type=int, default=1, metavar="N", help="rows that run at once (1)")
    add("--clients", type=lambda it: it.split(","), default=names, help=",".join(names))
    add("--untimed", action="store_true", help="end a fault once all clients work; judge no times")
    add("--keep", type=Path, metavar="DIR", help="save the logs of the nodes and clients")
    drain = parser.add_argument_group("the rows drain-*, which ignore --clients").add_argument
    kinds = ",".join(READERS)
    drain("--readers", type=lambda it: it.split(","), default=kinds, metavar="KINDS", help=kinds)
    drain("--consumers", type=int, default=300, metavar="N", help="of all kinds together (300)")
    drain("--queues", type=int, default=1, metavar="N", help="or topics or streams, per kind (1)")
    drain("--message-bytes", type=int, default=50_000, metavar="N", help="of a body (50000)")
    # The arguments of a row's process.
    add("--folder", type=Path, help=argparse.SUPPRESS)
    add("--java", action="append", default=[], help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    for name in options.rows:
        if not any(it.startswith(name) for it in ROWS):
            parser.error(f'no row starts with "{name}"')
    if not {*options.clients} <= {*names}:
        parser.error(f"--clients takes some of {','.join(names)}")
    if min(options.seconds, options.jobs, options.queues) < 1:
        parser.error("--seconds, --jobs and --queues must be at least 1")
    if len({*options.readers} & {*READERS}) < len(options.readers):
        parser.error(f"--readers takes some of {kinds}, each once")
    if options.consumers < (needed := len(options.readers) * options.queues):
        parser.error(f"--consumers must be at least {needed}: one for each queue of each reader")
    if not MESSAGE_BYTES_MIN <= options.message_bytes <= WRITE_BYTES_MAX:
        parser.error(f"--message-bytes must be from {MESSAGE_BYTES_MIN} to {WRITE_BYTES_MAX}")
    return options


def run_row(options: argparse.Namespace) -> int:
    row = ROWS[options.folder.name]
    options.layout = row.layout
    try:
        misses = row.run(options).misses
    except Skipped as reason:
        print(f"  {reason}")
        return SKIPPED
    except Exception:
        print(traceback.format_exc(), *log_tails(options.folder, 5), sep="\n  ")
        return 1
    for miss in misses:
        print(f"  missed: {miss}")
    return 1 if misses else 0


def run_rows(options: argparse.Namespace, folder: Path) -> list[str]:
    def outcome(row: str) -> str:
        started = time.monotonic()
        (folder / row).mkdir()
        output = subprocess.PIPE, subprocess.STDOUT
        words = [*command, f"--folder={folder / row}"]
        children.append(
            child := subprocess.Popen(words, stdout=output[0], stderr=output[1], text=True)
        )
        text = child.communicate()[0]
        result = {0: "ok", SKIPPED: "skip"}.get(child.returncode, "FAILED")
        print(f"{row}:\n{text}{result:6} {row} ({time.monotonic() - started:.0f} s)\n", end="")
        shutil.rmtree(folder / row / "data", ignore_errors=True)
        if options.keep:
            shutil.copytree(folder / row, options.keep / row, dirs_exist_ok=True)
        return result

    system, prefixes = SYSTEMS[options.system], tuple(options.rows or [""])
    rows = [it for it in ROWS if it.startswith(prefixes) and ROWS[it].suits(system)]
    if subprocess.run([*UNSHARE, "true"]).returncode:
        print("skip   all rows: they need root, or the permission to create user namespaces")
        return ["skip"] * len(rows)
    system.install()
    command = [*UNSHARE, sys.executable, "-u", *sys.argv]
    if "java" in options.clients and "kafka" in system.protocols:
        command += [f"--java={it}" for it in java.program(folder, "NumberedRecords")]
    children: list[subprocess.Popen[str]] = []
    pool = ThreadPoolExecutor(options.jobs)
    try:
        # Several clusters of five nodes would overload a small machine, and miss their limits.
        alone = [it for it in rows if it.startswith("five-")]
        shared = list(pool.map(outcome, [it for it in rows if it not in alone]))
        return shared + [outcome(it) for it in alone]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        for child in children:
            child.kill()
        pool.shutdown()


def main() -> int:
    options = parse()
    if options.folder:
        # A normal exit would wait for the threads of client libraries.
        os._exit(run_row(options))
    with tempfile.TemporaryDirectory(prefix="kontiki-availability.") as folder:
        outcomes = run_rows(options, Path(folder))
    passed, failed, skipped = map(outcomes.count, ("ok", "FAILED", "skip"))
    suffix = f", {skipped} skipped" if skipped else ""
    print(f"availability: {passed} passed, {failed} failed{suffix}")
    return 1 if failed else 0


if __name__ == "__main__":
    # An exception ends the rows and removes their data; the default action would not.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main())
