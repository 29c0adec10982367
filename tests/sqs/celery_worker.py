"""Celery with its SQS transport: a worker runs tasks, one of them after a retry."""

import subprocess
import sys
from typing import Any

from _cluster import NODES, Queue, sqs, until
from celery import Celery

app = Celery("jobs", broker=f"sqs://none:none@{NODES[0]}")
app.conf.broker_transport_options = {"region": "us-east-1", "is_secure": False}
if sys.argv[3:] == ["late"]:
    app.conf.task_acks_late = True


def square(task: Any, number: int, results: str) -> None:
    if number == 7 and not task.request.retries:
        raise task.retry(countdown=1)
    sqs.send_message(QueueUrl=results, MessageBody=str(number * number))


task = app.task(square, name="square", bind=True)


def check(acknowledgment: str) -> None:
    results = Queue(VisibilityTimeout="600")
    tasks = f"tasks-{results.name}"
    for number in range(20):
        task.apply_async((number, results.url), queue=tasks)
    with subprocess.Popen([sys.executable, *sys.argv, tasks, acknowledgment]) as worker:
        try:
            until(lambda: results.counts()[0] == 20)
        finally:
            worker.terminate()
    squares = sorted(int(results.next()["Body"]) for _ in range(20))
    assert squares == [number * number for number in range(20)], squares
    print(f"ok celery ran 20 tasks with {acknowledgment} acknowledgments, one twice")


if sys.argv[2:]:
    app.worker_main(["--quiet", "worker", "--concurrency=2", "--queues", sys.argv[2]])
else:
    check("default")
    check("late")
