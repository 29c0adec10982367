from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Cluster, wait_until

import kontiki


def test_only_loops_that_retry_forever_outlast_the_timeout(tmp_path, caplog):
    with (
        ThreadPoolExecutor(4) as pool,
        Cluster(tmp_path, nodes=1) as cluster,
        cluster.client() as writer,
        cluster.client() as reader,
    ):
        writer.create_topic("t")
        producer, waiting = writer.producer(), {}
        writer.connection.partition_count("t")
        for forever in (False, True):
            consumer = reader.consumer(
                f"{forever}", "t", retry_forever=forever, explicit_commit=True
            )
            wait_until(lambda it=consumer: it.poll(0.1) or it.assignment)
            waiting[forever] = consumer, reader.events().subscribe(retry_forever=forever)
        cluster.kill(0)
        reader.connection.timeout = 0.2
        record, event = (pool.submit(next, iter(loop)) for loop in waiting[True])
        for loop in waiting[False]:
            assert pool.submit(next, iter(loop)).exception().is_retryable
        wait_until(lambda: "retrying a poll" in caplog.text and "retrying a sub" in caplog.text)

        producer.send("t", "x")
        with pytest.raises(kontiki.FlushTimeoutError) as caught:
            producer.flush(0.1)
        assert caught.value.pending == 1

        reader.connection.timeout = 60
        cluster.heal()
        producer.flush()
        writer.events().append(kontiki.NewEvent("a", "E"))
        assert (record.result().value, event.result().type) == (b"x", "E")
