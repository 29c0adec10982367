"""Runs the checks of each language; see scripts/applications.

Each other module whose name does not start with _ belongs to one language. Its
functions `check_*` are the tests, and `lint_*` the static checks. Each gets an empty
directory, and fails by raising an exception. `check_streams_kill` in java.py is named
`java-streams-kill`.
"""

import importlib
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from _programs import HERE
from harness import log_tails

Check = Callable[[Path], None]


def discover(prefix: str) -> dict[str, Check]:
    checks = {}
    for language in sorted({path.stem for path in HERE.glob("[!_]*.py")} - {"run"}):
        for name, check in vars(importlib.import_module(language)).items():
            if name.startswith(prefix):
                name = name.removeprefix(prefix).replace("_", "-")
                checks[f"{language}-{name}"] = check
    return checks


def passes(name: str, check: Check) -> bool:
    started = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="kontiki-applications.") as folder:
        try:
            check(Path(folder))
        except Exception as error:
            print(f"FAILED {name}: {(str(error) or repr(error)).splitlines()[0]}")
            lines = traceback.format_exc().splitlines() + log_tails(Path(folder), 10)
            print("\n".join(f"       {line[:300]}" for line in lines), flush=True)
            return False
    print(f"ok     {name} ({time.monotonic() - started:.0f} s)", flush=True)
    return True


def main(names: list[str]) -> int:
    checks = discover("check_")
    if names == ["list"]:
        print("\n".join(checks))
        return 0
    if names == ["lint"]:
        checks = discover("lint_")
    elif names:
        for name in names:
            if not any(known.startswith(name) for known in checks):
                sys.exit(f'no check starts with "{name}"; see `scripts/applications list`')
        checks = {k: v for k, v in checks.items() if k.startswith(tuple(names))}
    passed = sum(passes(name, check) for name, check in checks.items())
    print(f"applications: {passed} passed, {len(checks) - passed} failed")
    return 0 if 0 < passed == len(checks) else 1


if __name__ == "__main__":
    # An exception stops the clusters and programs; the default action would leave them.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main(sys.argv[1:]))
