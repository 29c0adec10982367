"""Writes each input line to a topic, exactly once, and prints its offset.

Usage: python producer.py 127.0.0.1:9640,127.0.0.1:9650 notes < notes.txt
"""

import logging
import sys

import kontiki

logging.basicConfig(level=logging.INFO)
addresses, topic = sys.argv[1:]
with kontiki.Client(addresses) as client, client.producer() as producer:
    for line in sys.stdin.buffer:
        # Without the wait for each result, records are batched, which is much faster.
        stored = producer.send(topic, line.rstrip(b"\n")).result()
        print(stored.offset, flush=True)
