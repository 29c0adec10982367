"""Fails if a cluster reports a loss that no test has caused.

A test that causes one calls `expect_loss` first. A cluster is checked at the end of its `with`
block. For one that several programs share, they all get a file's path in $EXPECTED_LOSSES, and this
module then runs as a program with $KONTIKI_BOOTSTRAP.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

# The kinds of findings that say that messages have not reached a reader.
KINDS = {
    "binding_filter",
    "dropping",
    "group_missed",
    "overtaken",
    "policy_denied",
    "subscription_filter",
    "subscription_missed",
}
DIAGNOSE = ("diagnose", "--output=json", "--count=100")

# A finding's kind, the name of its object, and the number of messages.
Loss = tuple[str, str, int]

_expected: set[Loss] = set()


def expect_loss(kind: str, name: str, count: int) -> None:
    """Allows one finding. It may be absent, because it ends when its object is deleted."""
    assert kind in KINDS, f"{kind} is not a loss"
    _expected.add((kind, name, count))
    if path := os.environ.get("EXPECTED_LOSSES"):
        with open(path, "a") as file:
            file.write(json.dumps([kind, name, count]) + "\n")


def reported(diagnosis: subprocess.CompletedProcess[str]) -> set[Loss]:
    """Returns the losses in the result of the command DIAGNOSE."""
    assert diagnosis.stdout, f"`kontiki diagnose` failed: {diagnosis.stderr}"
    findings = json.loads(diagnosis.stdout)["findings"]
    return {(it["kind"], it["name"], it["count"]) for it in findings if it["kind"] in KINDS}


def unexpected(diagnosis: subprocess.CompletedProcess[str]) -> str:
    """Describes the reported losses that no test has declared; empty if there are none."""
    expected = set(_expected)
    if (path := os.environ.get("EXPECTED_LOSSES")) and Path(path).exists():
        expected |= {tuple(json.loads(line)) for line in Path(path).read_text().splitlines()}
    found = sorted(reported(diagnosis) - expected)
    if not found:
        return ""
    return f"false alarms, or losses that a test must declare with expect_loss: {found}"


if __name__ == "__main__":
    command = [os.environ["KONTIKI_BIN"], *DIAGNOSE]
    sys.exit(unexpected(subprocess.run(command, capture_output=True, text=True)) or 0)
