"""Checks that serializers of all formats continue while a node is killed.

Starts clusters of its own with KONTIKI_BIN, and ignores its arguments.
"""

import os
import random
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Barrier

from _formats import CODECS, TIMEOUT_S, Topic, connect

# The caller's variables name another cluster.
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith("KONTIKI_")}


@contextmanager
def cluster() -> Iterator[dict[str, str]]:
    """Yields the second word of each line that `kontiki dev` prints, by the first."""
    for base in random.sample(range(14_500, 15_500), 5):
        with tempfile.TemporaryDirectory() as folder:
            log = Path(folder, "log")
            command = [os.environ["KONTIKI_BIN"], "dev", "--nodes=3"]
            command += [f"--base-port={base}", f"--data-dir={folder}/data"]
            with log.open("w") as out:
                dev = subprocess.Popen(command, stdout=out, stderr=out, env=ENVIRONMENT)
            try:
                deadline = time.monotonic() + TIMEOUT_S
                while dev.poll() is None and "\nready" not in log.read_text():
                    assert time.monotonic() < deadline, log.read_text()
                    time.sleep(0.1)
                lines = [line.split() for line in log.read_text().splitlines()]
                output = {words[0]: words[1] for words in lines if len(words) > 1}
                # A note means that a port is in use.
                if "ready" in output and "note:" not in output:
                    yield output
                    return
                print(log.read_text())
            finally:
                dev.terminate()
                dev.wait()
    raise AssertionError("no cluster started")


def check(victim: int) -> None:
    with cluster() as output:
        nodes = output["registry"].split(",")
        # Clients try the killed node first.
        nodes.insert(0, nodes.pop(victim - 1))
        topics = [Topic(output["kafka"], codec) for codec in CODECS.values()]
        started = Barrier(len(topics) + 1, timeout=TIMEOUT_S)

        def write(topic: Topic) -> None:
            registry = connect(nodes)
            topic.write(registry, 1, range(100))
            started.wait()
            topic.write(registry, 2, range(100, 200))
            topic.write(registry, 3, range(200, 300))

        with ThreadPoolExecutor(len(topics)) as pool:
            writers = [pool.submit(write, topic) for topic in topics]
            try:
                started.wait()
                os.kill(int(output[str(victim)]), signal.SIGKILL)
            finally:
                for writer in writers:
                    writer.result()

        ids = set()
        for topic in topics:
            assert topic.read(connect(nodes), 300) == list(range(300))
            for node in nodes[1:]:
                registry = connect([node])
                assert registry.get_versions(topic.subject) == [1, 2, 3]
                for version in [1, 2, 3]:
                    ids.add(registry.get_version(topic.subject, version).schema_id)
        assert len(ids) == 3 * len(topics), ids


# One of the nodes leads the catalog, which stores the schemas.
for node_id in [1, 2, 3]:
    print(f"killing node {node_id}", flush=True)
    check(node_id)
