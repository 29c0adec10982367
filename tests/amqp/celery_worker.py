"""Celery on quorum queues: its native delayed delivery, and a worker that is killed."""

import os
import signal
import subprocess
import sys
import time

from celery import Celery, current_task

NODES = sys.argv[1].split(",")
IS_WORKER = sys.argv[-1] == "work"

app = Celery(broker=f"amqp://{NODES[1 if IS_WORKER else 0]}", backend="rpc://")
app.conf.update(
    broker_transport_options={"confirm_publish": True},
    task_acks_late=True,
    task_default_exchange="celery.tasks",
    task_default_exchange_type="topic",
    task_default_queue_type="quorum",
)


def deaths() -> list[str]:
    return [death["queue"] for death in (current_task.request.headers or {}).get("x-death", [])]


def die_once() -> str:
    if not current_task.request.delivery_info["redelivered"]:
        os.kill(os.getpid(), signal.SIGKILL)
    return "done at the second attempt"


def worker() -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, __file__, sys.argv[1], "work"])


def main() -> None:
    workers = [worker()]
    try:
        assert app.send_task("deaths").get(timeout=90) == []
        began = time.monotonic()
        path = app.send_task("deaths", countdown=5).get(timeout=40)
        assert path == ["celery_delayed_0", "celery_delayed_2"], path
        print(f"ok countdown of 5 s after {time.monotonic() - began:.2f} s: {path}")
        assert app.control.ping(timeout=20, limit=1)
        result = app.send_task("die_once")
        assert workers[0].wait(timeout=40) == -signal.SIGKILL
        workers.append(worker())
        print("ok", result.get(timeout=60))
    finally:
        for process in workers:
            process.kill()
            process.wait()


if IS_WORKER:
    app.task(deaths, name="deaths")
    app.task(die_once, name="die_once")
    app.worker_main(["--quiet", "worker", "--pool=solo", "--loglevel=WARNING"])
else:
    main()
