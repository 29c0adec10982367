"""Runs `kontiki dev` in a temporary directory, until it gets SIGTERM or its parent exits.

When the nodes are ready, it prints one line: the base port, the process ids of the nodes with
commas between them, and the directory. Unknown options are passed to `kontiki dev`.
"""

import argparse
import math
import os
import signal
import sys
import tempfile
from pathlib import Path

from harness import DevCluster, wait_until

parent = os.getppid()
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--nodes", type=int, default=3)
parser.add_argument("--administrator", default="", metavar="NAME:PASSWORD")
options, flags = parser.parse_known_args()
for number in signal.SIGHUP, signal.SIGINT, signal.SIGTERM:
    signal.signal(number, lambda *_: sys.exit())
with (
    tempfile.TemporaryDirectory(prefix="kontiki-cluster.") as folder,
    DevCluster(Path(folder), *flags, **vars(options)) as cluster,
):
    # The tests are other processes, which kill nodes or run losses.py themselves.
    cluster.checks_losses = False
    print(cluster.base_port, ",".join(map(str, cluster.pids().values())), folder, flush=True)
    wait_until(lambda: os.getppid() != parent, timeout_s=math.inf, pause_s=0.5)
