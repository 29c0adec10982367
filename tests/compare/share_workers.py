"""The workers of librdkafka for _jobs.py, which describes the arguments and the output."""

import sys
import threading
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

OUTPUT = threading.Lock()


def work(addresses: str, topic: str, job_ms: int, bad_every: int) -> None:
    mode = "explicit" if bad_every else "implicit"
    settings = {"bootstrap.servers": addresses, "group.id": topic}
    member = ShareConsumer(settings | {"share.acknowledgement.mode": mode})
    member.subscribe([topic])
    while True:
        records = list(member.poll(1))
        if errors := [it.error() for it in records if it.error()]:
            raise KafkaException(errors[0])
        jobs = [int.from_bytes((it.value() or b"")[:4]) for it in records]
        time.sleep(job_ms * len(jobs) / 1000)
        fails = bad_every > 0 and any((it + 1) % bad_every == 0 for it in jobs)
        for record in records if bad_every else ():
            member.acknowledge(record, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
        if jobs and not fails:
            with OUTPUT:
                print("done", " ".join(map(str, jobs)), flush=True)


if __name__ == "__main__":
    count, *load = map(int, sys.argv[3:])
    for _ in range(count):
        threading.Thread(target=work, args=(*sys.argv[1:3], *load)).start()
