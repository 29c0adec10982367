"""Runs the program at $KONTIKI_BIN on the lagging.tar.gz of a release.

Usage: scripts/examples released RELEASE CHECK

`lagging` compares a replica that replays the release's log with one that the release wrote. The
other checks disturb the raise of the feature level. See tests/it/released/README.md.
"""

import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

import _raise
import _replay
from _lagging import ARCHIVE, FIXTURES
from harness import Failure, log_tails


def checks_of(release: str) -> dict[str, Callable[[Path], None]]:
    checks: dict[str, Callable[[Path], None]] = {}
    if (FIXTURES / release / ARCHIVE).exists():
        checks["lagging"] = lambda folder: _replay.check(folder, release)
    if release == _raise.RELEASE:
        checks["missing-member"] = _raise.check_missing_member
        for name, line in _raise.STEPS.items():
            checks[name] = partial(_raise.check_kill, line=line)
    return checks


def main() -> int:
    release, name = sys.argv[1:]
    checks = checks_of(release)
    if name not in checks:
        print(f'{release} has no check "{name}"; choose from: {", ".join(checks)}')
        return 2
    # An exception stops the nodes and removes their data; the default action would not.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="kontiki-released.") as folder:
        try:
            checks[name](Path(folder))
        except (Failure, OSError, subprocess.SubprocessError) as error:
            print(*log_tails(Path(folder), 10), sep="\n")
            # On one line, because callers show the last line as the reason.
            print(" ".join(str(error).split()))
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
