"""Runs the checks; see scripts/links. `check_kills` in push.py is `push-kills`."""

import importlib
import signal
import sys

from run import passes

MODULES = ["port", "push", "proxy", "kafka", "brokers", "standby", "targets"]


def main(names):
    checks = {
        f"{module}-{name.removeprefix('check_').replace('_', '-')}": check
        for module in MODULES
        for name, check in vars(importlib.import_module(module)).items()
        if name.startswith("check_")
    }
    if names == ["list"]:
        print("\n".join(checks))
        return 0
    for name in names:
        if not any(known.startswith(name) for known in checks):
            sys.exit(f'no check starts with "{name}"; see `scripts/links list`')
    wanted = [it for it in checks if it.startswith(tuple(names or [""]))]
    passed = sum(passes(name, checks[name]) for name in wanted)
    print(f"links: {passed} passed, {len(wanted) - passed} failed")
    return 0 if passed == len(wanted) else 1


if __name__ == "__main__":
    # An exception stops the clusters and programs; the default action would leave them.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.exit(main(sys.argv[1:]))
