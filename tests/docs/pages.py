"""The pages of the manual, their reading order, and their code blocks."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
FENCE = re.compile(
    r"^(?: *<!-- from: (?P<source>\S+) -->\n+)?"
    r" *(?P<fence>`{3,})(?P<language>\w*)[^\n`]*\n(?P<code>.*?)^ *(?P=fence)$",
    re.MULTILINE | re.DOTALL,
)


@dataclass(frozen=True)
class Block:
    language: str
    code: str
    line: int
    """The line of the page on which the code starts."""
    source: str | None
    """The file that the code is an excerpt of, relative to the repository."""


def blocks(page: Path) -> list[Block]:
    text = page.read_text()
    return [
        Block(
            language=found["language"],
            code=textwrap.dedent(found["code"]),
            line=text.count("\n", 0, found.start("code")) + 1,
            source=found["source"],
        )
        for found in FENCE.finditer(text)
    ]


def reading_order() -> list[Path]:
    """Returns the README, the pages of the site's navigation, and then any others."""
    pages = {page for page in DOCS.rglob("*.md") if "node_modules" not in page.parts}
    navigation = (ROOT / "mkdocs.yml").read_text().split("\nnav:\n")[1]
    listed = [DOCS / path for path in re.findall(r"\S+\.md$", navigation, re.MULTILINE)]
    others = sorted(pages.difference(listed))
    return [ROOT / "README.md", *(page for page in listed if page in pages), *others]


def name(page: Path) -> str:
    return str(page).removeprefix(f"{ROOT}/")


def report(check: str, problems: list[str]) -> bool:
    """Prints the result of a check, and returns whether it passed."""
    for problem in problems:
        print("FAILED", problem.rstrip().replace("\n", "\n       "))
    if not problems:
        print("ok    ", check)
    return not problems


def summarize(results: list[bool]) -> int:
    """Prints the line that scripts/test counts, and returns the exit status."""
    print(f"docs: {results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1
