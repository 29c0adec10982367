"""Runs a cluster of one node."""

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

KONTIKI = os.environ["KONTIKI_BIN"]


@contextmanager
def node(folder: Path, flags: list[str]) -> Iterator[dict[str, str]]:
    """Runs a node, and yields the environment for its clients."""
    log = folder / "dev.log"
    for port in range(14800, 15000, 20):
        command = [KONTIKI, "dev", "--nodes=1", f"--data-dir={folder}", *flags]
        with log.open("w") as output:
            process = subprocess.Popen([*command, f"--base-port={port}"], stdout=output)
        try:
            deadline = time.monotonic() + 120
            while process.poll() is None and "\nready" not in log.read_text():
                assert time.monotonic() < deadline, log.read_text()
                time.sleep(0.1)
            # Otherwise a port is in use.
            if process.poll() is None and "\nnote:" not in log.read_text():
                yield {**os.environ, "KONTIKI_BOOTSTRAP": f"127.0.0.1:{port}"}
                return
        finally:
            process.terminate()
            process.wait()
    raise AssertionError(log.read_text())
