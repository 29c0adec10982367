import ast
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

# scripts/python keeps the page and the examples at the same relative paths in its copy.
ROOT = Path(__file__).parents[3]
EXAMPLES = sorted((ROOT / "examples/patterns").glob("*.py"))


def test_the_page_links_every_example():
    page = (ROOT / "docs/concepts/patterns.md").read_text()
    linked = set(re.findall(r"\]\(\.\./\.\./examples/patterns/([^)]+)\)", page))
    assert EXAMPLES and linked == {example.name for example in EXAMPLES}


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example.stem)
def test_an_example_prints_its_stated_output_each_time(cluster, example):
    _, stated = ast.get_docstring(ast.parse(example.read_text())).split("Output:\n")
    environment = {**cluster.environment, "KONTIKI_BOOTSTRAP": ",".join(cluster.addresses)}
    for _ in range(2):
        run = subprocess.run(
            [sys.executable, example], env=environment, capture_output=True, text=True, timeout=80
        )
        assert run.returncode == 0, run.stderr
        assert run.stdout == textwrap.dedent(stated) + "\n", run.stderr
