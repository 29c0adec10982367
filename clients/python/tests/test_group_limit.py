"""A group that cannot store its offsets fails, instead of skipping records at its next start."""

import pytest
from cluster import Cluster

import kontiki


def test_a_group_beyond_the_limit_stops_its_consumers(tmp_path):
    settings = ["cluster.shards=1", "broker.groups.permanent_max=1"]
    with Cluster(tmp_path, nodes=1, settings=settings) as cluster, cluster.client() as client:
        client.create_topic("t")
        cluster.cli("group", "reset", "first", "--topic", "t", "--from", "earliest")

        done = cluster.servers.run("consume", "t", "--group", "second")
        assert done.returncode != 0
        assert "permanent_max" in done.stderr

        def consume():
            with client.consumer("third", "t", start="latest", explicit_commit=True) as consumer:
                for _ in range(100):
                    consumer.poll(0.1)

        with pytest.raises(kontiki.ConflictError, match="permanent_max"):
            consume()
