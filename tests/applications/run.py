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

from _harness import CACHE, HERE, run

Check = Callable[[Path], None]


def discover(prefix: str) -> dict[str, Check]:
    checks = {}
    for language in sorted({path.stem for path in HERE.glob("[!_]*.py")} - {"run"}):
        for name, check in vars(importlib.import_module(language)).items():
            if name.startswith(prefix):
                name = name.removeprefix(prefix).replace("_", "-")
                checks[f"{language}-{name}"] = check
    return checks


def lint_harness(_: Path) -> None:
    tools = CACHE / "python/dev/bin"
    run(tools / "ruff", "format", "--no-cache", "--check", HERE)
    run(tools / "ruff", "check", "--no-cache", "--select=E,F,I,B,UP", HERE)
    cache = f"--cache-dir={CACHE}/applications/mypy"
    run(tools / "mypy", "--strict", cache, *HERE.glob("*.py"))


def passes(name: str, check: Check) -> bool:
    started = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="kontiki-applications.") as folder:
        try:
            check(Path(folder))
        except Exception as error:
            print(f"FAILED {name}: {(str(error) or repr(error)).splitlines()[0]}")
            lines = traceback.format_exc().splitlines()
            for log in sorted(Path(folder).rglob("*.log")):
                # RocksDB's write-ahead logs have the same extension.
                if not log.stem.isdigit():
                    tail = log.read_text(errors="replace").splitlines()[-10:]
                    lines += [f"{log.name}: {line}" for line in tail]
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
        checks = {"harness": lint_harness, **discover("lint_")}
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
