"""Panels count the first value of a series if it is new, and never if it is an old total."""

from __future__ import annotations

from pathlib import Path

import pytest
from test_missing_data import PANELS, check, expressions, series
from test_monitoring import Object, needs_promtool

pytestmark = needs_promtool

# There is a sample each minute. Rates are taken at minute 20, over 4 minutes: 480 are 2 per second.
NEW = "_x18 480x2"
NODES = [
    series(name, values, instance)
    for instance in "ab"
    for name, values in [
        ("kontiki_node_ready", "1x20"),
        ("kontiki_process_cpu_seconds_total", "0+15x20"),
    ]
]


def shows(folder: Path, title: str, given: list[Object], rate: int | None) -> None:
    query = expressions(PANELS[title])[0]
    check(folder, NODES + given, {f"round({query})": rate})


@pytest.mark.parametrize(
    ("values", "rate"),
    [(NEW, 2), ("480x16 stale _ 480x1", 2), ("480x20", None), ("0+120x20", 2)],
    ids=["first", "again after a restart", "old", "steady"],
)
def test_unsuccessful_requests(tmp_path: Path, values: str, rate: int | None) -> None:
    given = [series("kontiki_broker_requests_total", values, more=', outcome="denied"')]
    shows(tmp_path, "clients: Unsuccessful requests", given, rate)


def test_a_node_that_is_scraped_for_the_first_time_shows_no_burst(tmp_path: Path) -> None:
    given = [
        series("kontiki_node_ready", "_x18 1x2", "c"),
        series("kontiki_broker_requests_total", NEW, "c", more=', outcome="denied"'),
    ]
    shows(tmp_path, "clients: Unsuccessful requests", given, None)


@pytest.mark.parametrize(("omitted", "rate"), [("0x20", 2), ("1x17 0x2", 0)])
def test_records_written(tmp_path: Path, omitted: str, rate: int) -> None:
    given = [
        series("kontiki_topic_produced_records_total", NEW, more=', topic="t"'),
        series("kontiki_topics_omitted", omitted),
    ]
    shows(tmp_path, "topics: Records written", given, rate)


@pytest.mark.parametrize(("total", "rate"), [("0x17 480x2", 2), ("480x20", None)])
def test_dead_letters(tmp_path: Path, total: str, rate: int | None) -> None:
    given = [
        series("kontiki_broker_queue_dead_letters_total", NEW, more=', queue="q"'),
        series("kontiki_broker_queue_dead_lettered_total", total),
    ]
    shows(tmp_path, "queues: Dead-lettered messages", given, rate)


@pytest.mark.parametrize(
    ("former_leader", "leader", "age", "rate"),
    [
        ("_x20", NEW, 150, 2),
        ("_x20", NEW, 9000, 0),
        ("480x17 stale", NEW, 9000, 0),
        ("9000x17 stale", "_x18 9480x2", 9000, 2),
        ("9000x14 stale", "_x18 9000x2", 9000, 0),
        ("9000x17 stale", NEW, 150, 2),
    ],
    ids=[
        "new",
        "omitted before",
        "new leader",
        "sent during the election",
        "long election",
        "recreated",
    ],
)
def test_sent_by_queue(
    tmp_path: Path, former_leader: str, leader: str, age: int, rate: int
) -> None:
    name, queue = "kontiki_broker_queue_messages_sent_total", ', queue="q"'
    given = [
        series(name, former_leader, "a", more=queue),
        series(name, leader, "b", more=queue),
        series("kontiki_broker_queue_age_seconds", f"_x18 {age}x2", "b", more=queue),
    ]
    shows(tmp_path, "queues: Sent by queue", given, rate)
