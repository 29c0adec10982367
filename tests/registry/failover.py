"""Checks that serializers of all formats continue while a node is killed.

Starts clusters of its own with KONTIKI_BIN, and ignores its arguments.
"""

import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

from _formats import CODECS, TIMEOUT_S, Topic, connect
from harness import DevCluster


def check(victim: int) -> None:
    with tempfile.TemporaryDirectory() as folder, DevCluster(Path(folder)) as cluster:
        nodes = cluster.addresses("registry").split(",")
        # Clients try the killed node first.
        nodes.insert(0, nodes.pop(victim - 1))
        topics = [Topic(cluster.addresses("kafka"), codec) for codec in CODECS.values()]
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
                cluster.kill(victim)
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
