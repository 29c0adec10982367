"""Processes the messages of a queue sequentially.

Usage: python worker.py 127.0.0.1:9640,127.0.0.1:9650 tasks
"""

import logging
import sys

import kontiki


def work(message: kontiki.Message) -> None:
    """Processes a message. It may be redelivered, for example after a crash."""
    try:
        print(message.body.decode(), flush=True)
    except UnicodeDecodeError as error:
        raise kontiki.Reject("the body is not UTF-8") from error


logging.basicConfig(level=logging.INFO)
addresses, queue = sys.argv[1:]
with kontiki.Client(addresses) as client:
    client.worker(queue, work).run()
