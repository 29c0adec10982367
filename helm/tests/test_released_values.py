"""The values of the previous release's chart still work."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from chart import CHART, Object, render

RELEASED = Path(__file__).with_name("released") / "af276c0a"
NAMED_SCHEMAS = ["properties", "patternProperties", "definitions"]


def as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]


def restrictions(old: Object, new: Object, path: str = "") -> Iterator[str]:
    """Yields each key that the schema `new` lacks, and each rule that is stricter."""
    for keyword in NAMED_SCHEMAS:
        for name, schema in old.get(keyword, {}).items():
            if name in new.get(keyword, {}):
                yield from restrictions(schema, new[keyword][name], f"{path}.{name}")
            else:
                yield f"{path}.{name} is missing"
    for keyword, rule in new.items():
        before = old.get(keyword)
        if rule == before or keyword in [*NAMED_SCHEMAS, "title", "description"]:
            continue
        if isinstance(before, dict) and isinstance(rule, dict):
            # A wider condition can reject more values.
            if keyword not in ["if", "not"]:
                yield from restrictions(before, rule, f"{path}.{keyword}")
                continue
        if before is None or not is_wider(keyword, as_list(before), as_list(rule)):
            yield f"{path} has a stricter {keyword}"


def is_wider(keyword: str, old: list[Any], new: list[Any]) -> bool:
    if keyword in ["type", "enum"]:
        return all(each in new for each in old)
    if keyword == "required":
        return set(new) <= set(old)
    if keyword.startswith("min"):
        return new < old
    return keyword.startswith("max") and new > old


def keys(values: Object, path: str = "") -> Iterator[str]:
    for name, value in values.items():
        yield f"{path}.{name}"
        if isinstance(value, dict):
            yield from keys(value, f"{path}.{name}")


def test_released_values_exist_and_render() -> None:
    old = yaml.safe_load((RELEASED / "values.yaml").read_text())
    new = yaml.safe_load((CHART / "values.yaml").read_text())
    assert set(keys(old)) - set(keys(new)) == set()
    assert render(old).keys() == render().keys()


def test_released_values_can_replace_the_defaults(tmp_path: Path) -> None:
    """As with --reuse-values."""
    chart = shutil.copytree(CHART, tmp_path / "kontiki")
    shutil.copy(RELEASED / "values.yaml", chart)
    values = {
        "backup": {"enabled": True, "claimName": "backups", "incremental": True},
        "link": {"enabled": True, "file": "# empty"},
    }
    old, new = render(values, chart), render(values)
    assert old.pods() == new.pods()
    for name in "CronJob/kontiki-backup", "Deployment/kontiki-link":
        assert old[name] == new[name]


def test_the_schema_accepts_what_it_accepted() -> None:
    old = json.loads((RELEASED / "values.schema.json").read_text())
    new = json.loads((CHART / "values.schema.json").read_text())
    assert list(restrictions(old, new)) == []


def test_only_restrictions_are_found() -> None:
    narrow = {"properties": {"a": {"enum": [1], "minimum": 1, "type": "integer"}}}
    wide = {"properties": {"a": {"enum": [0, 1], "minimum": 0}, "b": {}}}
    assert list(restrictions(narrow, wide)) == []
    assert list(restrictions(wide, narrow)) == [
        ".a has a stricter enum",
        ".a has a stricter minimum",
        ".a has a stricter type",
        ".b is missing",
    ]
    assert list(keys({"a": {"b": 1}})) == [".a", ".a.b"]
