"""Runs the checks, each on a new cluster; see scripts/scaling."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

import client_checks
import dispatch_upgrade
import measurements
import share_upgrade
import upgrade
from harness import log_tails
from network import Skipped

CHECKS = {
    "clients-moves": client_checks.check_moves,
    "clients-growth": client_checks.check_growth,
    "clients-kills": client_checks.check_kills,
    "clients-loss": client_checks.check_loss,
    "upgrade": upgrade.check_upgrade,
    "upgrade-old-level": upgrade.check_old_level,
    "upgrade-dispatch": dispatch_upgrade.check_upgrade,
    "upgrade-shares": share_upgrade.check_upgrade,
    "older-peers": upgrade.check_older_peers,
    "architectures": upgrade.check_architectures,
    "pause": measurements.check_pause,
    "balance": measurements.check_balance,
    # Must be last, because it leaves this process in another network namespace.
    "throughput": measurements.check_throughput,
}
OPTIONS = {
    "--rounds": (4, "clients-moves: moves of each topic and queue"),
    "--backlog-mb": (5, "clients-kills: size of the partitions, copied at 1 MB/s"),
    "--large-mb": (2000, "pause: the large partition; needs about 8 times the space"),
    "--small-mb": (200, "pause: the small partition; balance: all topics"),
    "--seconds": (10, "length of a baseline; other measurements take twice as long"),
    "--link-mbit": (8, "throughput: rate of each node's link"),
}


def outcome(name: str, options: argparse.Namespace) -> str:
    print(f"{name}:")
    started = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="kontiki-scaling.") as directory:
        try:
            CHECKS[name](Path(directory), options)
        except Skipped as reason:
            print(f"skip   {name}: {reason}")
            return "skipped"
        except Exception as error:
            print(f"FAILED {name}: {error}")
            traceback.print_tb(error.__traceback__, file=sys.stdout)
            for line in log_tails(Path(directory), 5):
                print(f"  {line}")
            if options.keep:
                ignore = shutil.ignore_patterns("data")
                shutil.copytree(directory, options.keep / name, ignore=ignore, dirs_exist_ok=True)
            return "failed"
    print(f"ok     {name} ({time.monotonic() - started:.0f} s)")
    return "passed"


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/scaling")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(CHECKS))
    for flag, (default, text) in OPTIONS.items():
        parser.add_argument(
            flag, type=int, default=default, metavar="N", help=f"{text} ({default})"
        )
    parser.add_argument("--earlier", type=Path, metavar="BINARY", help="upgrade: the old release")
    parser.add_argument("--oldest", type=Path, metavar="BINARY", help="the release before that")
    parser.add_argument("--foreign", type=Path, metavar="BINARY", help="see scripts/arm")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="save the logs of failed checks")
    options = parser.parse_intermixed_args()
    for name in options.names:
        if not any(known.startswith(name) for known in CHECKS):
            parser.error(f'no check starts with "{name}"')
    prefixes = tuple(options.names or [""])
    outcomes = [outcome(it, options) for it in CHECKS if it.startswith(prefixes)]
    passed, failed, skipped = map(outcomes.count, ("passed", "failed", "skipped"))
    suffix = f", {skipped} skipped" if skipped else ""
    print(f"scaling: {passed} passed, {failed} failed{suffix}")
    return 1 if failed else 0


if __name__ == "__main__":
    # An exception stops the nodes and removes their data; the default action would not.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main())
