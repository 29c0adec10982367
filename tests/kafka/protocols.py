"""The same records and offsets through kafka-python, kcat and the command line."""

import json
import os
import subprocess
import sys

from kafka import KafkaConsumer, KafkaProducer

SERVERS = sys.argv[1]


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


def kontiki(*arguments: str, text: str = "") -> str:
    return run(os.environ["KONTIKI_BIN"], *arguments, text=text)


def kcat(*arguments: str, text: str = "") -> str:
    return run("kcat", "-b", SERVERS, *arguments, text=text)


# The consumer comes first, and nobody has created the topic.
consumer = KafkaConsumer(
    "mixed",
    group_id="mixers",
    bootstrap_servers=SERVERS,
    enable_auto_commit=False,
    auto_offset_reset="earliest",
    consumer_timeout_ms=60_000,
)
consumer.poll(1000)
producer = KafkaProducer(bootstrap_servers=SERVERS, compression_type="gzip")
written = [
    (b"a", b"long " * 100, [("region", b"eu")]),
    (b"b", b"other", [("region", b"us")]),
    (b"c", None, [("region", b"eu")]),
]
for sent in [producer.send("mixed", value, key, headers) for key, value, headers in written]:
    sent.get(30)
producer.close()

wanted = ["--filter", 'headers.region == "eu"', "--from=earliest", "--count=2"]
lines = kontiki("subscribe", "mixed", *wanted, "--output=json").splitlines()
found = [(one["key"], one["value"]) for one in map(json.loads, lines)]
assert found == [("a", "long " * 100), ("c", None)], found

native = ["--key-separator=;", "--header=region=asia", "--compression=gzip"]
kontiki("produce", "mixed", *native, text="d;native\n")
written.append((b"d", b"native", [("region", b"asia")]))
read = [next(consumer) for _ in written]
assert [(one.key, one.value, one.headers) for one in read] == written, read
consumer.commit()
consumer.close()

# Each client goes on where the one before has committed.
for codec in ("snappy", "lz4", "zstd"):
    line = codec * 100 + "\n"
    kcat("-P", "-t", "mixed", "-z", codec, text=line)
    assert kontiki("consume", "mixed", "--group=mixers", "--until-end") == line
kontiki("produce", "mixed", text="for kcat\n")
assert kcat("-G", "mixers", "-e", "mixed") == "for kcat\n"
assert kontiki("consume", "mixed", "--group=mixers", "--until-end") == ""
