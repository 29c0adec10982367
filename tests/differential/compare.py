"""Compares Kontiki with RabbitMQ and Kafka in scenarios and with random operations.

Usage: compare.py PROTOCOLS FIRST_SEED COUNT SCENARIO_PREFIX
"""

import sys
import tempfile
import warnings
from collections import Counter
from pathlib import Path

# These modules register the scenarios.
import _consumers  # noqa: F401
import _dead_letters  # noqa: F401
import _kafka
import _management  # noqa: F401
import _read_back  # noqa: F401
from _scenario import SCENARIOS, compare_scenario, request
from _seeds import compare_seed
from _servers import kontiki, rabbitmq


def amqp_results(folder, seeds, prefix):
    """Yields the name and the differences of each comparison."""
    with rabbitmq(folder) as reference, kontiki(folder) as ours:
        yield from compare_amqp(reference, ours, seeds, prefix)


def compare_amqp(reference, ours, seeds, prefix):
    version = request(reference, "GET", "overview")[1]["rabbitmq_version"]
    print(f"RabbitMQ {version}", flush=True)
    for function, versions in SCENARIOS:
        name = function.__name__
        if not name.startswith(prefix):
            continue
        if version.startswith(versions):
            yield name, compare_scenario(function, reference, ours)
        else:
            print(f"skipped {name}: it needs the version that Kontiki announces")
    totals = Counter()
    for seed in seeds:
        yield f"seed {seed}", compare_seed(seed, reference, ours, totals)
    print(f"{len(seeds)} seeds from {seeds.start}; final messages: {dict(totals)}")


def main():
    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")
    first, count, prefix = int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]
    seeds, passed, failed = range(first, first + count), 0, 0
    for protocol in sys.argv[1].split():
        results = {"amqp": amqp_results, "kafka": _kafka.results}[protocol]
        with tempfile.TemporaryDirectory(prefix="kontiki-differential.") as folder:
            for name, differences in results(Path(folder), seeds, prefix):
                if differences:
                    print(f"FAILED {name}:", *differences, sep="\n  ", flush=True)
                    failed += 1
                else:
                    passed += 1
    print(f"differential: {passed} passed, {failed} failed")
    sys.exit(1 if failed or not passed else 0)


main()
