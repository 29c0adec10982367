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
GENERATED = tuple(f"docs/reference/{it}.md" for it in ("commands", "metrics", "settings"))
HISTORY = (UPGRADE, "CHANGELOG.md", "docs/internals/", *GENERATED)
# These pages name the version of each measurement.
MEASUREMENTS = ("README.md", "docs/concepts/performance.md", "docs/reference/sizing.md")
# Each pattern, and the other pages that may contain it.
HISTORY_PATTERNS = {
    r"feature\s+level": ("docs/reference/glossary.md",),
    r"\blevels?\s+\d": (),
    r"(?<![\d.])0\.[1-3]\.0(?!\.?\d)": MEASUREMENTS,
}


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
        for pattern, exempt in HISTORY_PATTERNS.items():
            found = re.search(pattern, text, re.IGNORECASE)
            if found and not name.startswith(HISTORY + exempt):
                line = text.count("\n", 0, found.start()) + 1
                mentions.append(f"{name}:{line}: {found[0]!r} belongs in {UPGRADE}")
    size = (ROOT / "ARCHITECTURE.md").stat().st_size
    checks = {
        f"all guides: {total:,} words": excess("all guides", total, TOTAL_WORDS_MAX, "words"),
        "length of each guide": lengths,
        "ARCHITECTURE.md": excess("ARCHITECTURE.md", size, ARCHITECTURE_BYTES_MAX, "bytes"),
        "feature levels and earlier versions": mentions,
        "the README's figures": figures.mismatches(),
    }
    return pages.summarize([pages.report(*check) for check in checks.items()])


if __name__ == "__main__":
    sys.exit(main())
