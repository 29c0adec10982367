"""Checks the manual's length and figures, and that version history stays on the upgrade page."""

import re
import sys

import figures
import pages
from pages import ROOT

TOTAL_WORDS_MAX = 40_000
GUIDE_WORDS_MAX = 1_600
ARCHITECTURE_BYTES_MAX = 20_000

UPGRADE = "docs/operate/upgrade.md"
UNLIMITED = ("docs/reference/", "docs/runbooks/", "docs/internals/")
FEATURE_LEVEL = re.compile(r"feature\s+level", re.IGNORECASE)
MAY_NAME_FEATURE_LEVELS = (
    UPGRADE,
    "docs/internals/",
    "docs/reference/commands.md",
    "docs/reference/errors.md",
    "docs/reference/glossary.md",
    "docs/reference/metrics.md",
    "docs/reference/older-builds.md",
    "docs/reference/settings.md",
    "docs/runbooks/",
)


def excess(name: str, size: int, limit: int, unit: str) -> list[str]:
    return [f"{name}: {size:,} {unit}; the limit is {limit:,}"] if size > limit else []


def main() -> int:
    total, lengths, mentions = 0, [], []
    for page in [*pages.reading_order(), ROOT / "CHANGELOG.md"]:
        name, text = pages.name(page), page.read_text()
        if not name.startswith(UNLIMITED):
            words = len(text.split())
            total += words
            if name not in (UPGRADE, "CHANGELOG.md"):
                lengths += excess(name, words, GUIDE_WORDS_MAX, "words")
        if not name.startswith(MAY_NAME_FEATURE_LEVELS) and (found := FEATURE_LEVEL.search(text)):
            line = text.count("\n", 0, found.start()) + 1
            mentions.append(f"{name}:{line}: feature levels belong in {UPGRADE}")
    size = (ROOT / "ARCHITECTURE.md").stat().st_size
    checks = {
        f"all guides: {total:,} words": excess("all guides", total, TOTAL_WORDS_MAX, "words"),
        "length of each guide": lengths,
        "ARCHITECTURE.md": excess("ARCHITECTURE.md", size, ARCHITECTURE_BYTES_MAX, "bytes"),
        "feature levels": mentions,
        "the README's figures": figures.mismatches(),
    }
    return pages.summarize([pages.report(*check) for check in checks.items()])


if __name__ == "__main__":
    sys.exit(main())
