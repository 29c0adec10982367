"""Clusters of $KONTIKI_BIN with default settings, and the programs that use them."""

import functools
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from harness import ENVIRONMENT, PORT_COUNT, TIMEOUT_S, DevCluster, Word

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = Path(os.environ["KONTIKI_CACHE"])
# The password of every user.
PASSWORD = "only-for-this-test"
INSTALL_TIMEOUT_S = 1800


def run(
    *command: Word,
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    data: str = "",
    timeout_s: int = TIMEOUT_S,
) -> str:
    """Returns the standard output of a command that must succeed."""
    result = subprocess.run(
        command,
        env={**ENVIRONMENT, **(env or {})},
        cwd=cwd,
        input=data,
        capture_output=True,
        encoding="utf-8",
        timeout=timeout_s,
    )
    if result.returncode != 0:
        tail = result.stdout.splitlines()[-40:] + result.stderr.splitlines()[-40:]
        summary = f"{Path(command[0]).name} exited with status {result.returncode}"
        raise AssertionError("\n".join([summary, *tail]))
    return result.stdout


@functools.cache
def script(name: str, *words: str) -> str:
    """Returns the output of an installer in scripts/."""
    path, env = ROOT / "scripts" / name, {"KONTIKI_CACHE": str(CACHE)}
    return run(path, *words, env=env, timeout_s=INSTALL_TIMEOUT_S).strip()


def tool(name: str) -> Path:
    """Returns the directory of a program, and installs it if necessary."""
    return Path(script("tool", name))


def equal(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r}, found {found!r}"


class Cluster(DevCluster):
    """`secure` adds TLS and access control."""

    def __init__(self, folder: Path, nodes: int = 3, secure: bool = False) -> None:
        flags, administrator = (["--tls"], f"admin:{PASSWORD}") if secure else ([], "")
        super().__init__(folder, *flags, nodes=nodes, administrator=administrator)
        # For a server that belongs to the application.
        self.spare_port = self.base_port + PORT_COUNT - 1

    def create_user(self, name: str, *rules: str) -> None:
        """Creates a user with PASSWORD, and rules such as "read,write topic orders"."""
        file = self.folder / "password"
        file.write_text(PASSWORD)
        for rule in rules:
            self.command("rule", "allow", name, *rule.split())
        self.command("user", "create", name, f"--new-password-file={file}")

    def back_up(self) -> None:
        self.command("backup", "create", self.folder / "backup")

    def restore(self) -> None:
        """Replaces the cluster with a restored one at the same addresses."""
        self.destroy()
        self.start()
        self.command("backup", "restore", self.folder / "backup")
