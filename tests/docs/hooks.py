"""MkDocs hooks that make the site self-contained.

Each linked source file, directory or page from outside `docs` becomes a page under `repository/`.
The scripts that the theme would load from a CDN come from the packages that scripts/docs unpacks.
"""

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page
from mkdocs.utils import get_relative_url

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
MERMAID = "assets/mermaid.js"
ASSETS = {
    MERMAID: os.environ["MERMAID_SCRIPT"],
    "assets/iframe-worker.js": os.environ["WORKER_SCRIPT"],
    "assets/site.css": str(Path(__file__).with_name("site.css")),
}
IMAGES = (".png", ".svg")
# The files in these directories are part of the manual. Other directories are only listed, so that
# a link to a crate does not copy its source.
BROWSABLE = ("docs", "examples", "deploy", "helm/kontiki", "proto/kontiki")
UNLISTED = re.compile(r"\..*|__pycache__|node_modules|target")
# Code is matched too, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(
    r'(?s:(?P<ticks>`+).*?(?P=ticks))|(?:(?<=\]\()|(?<= src="))(?P<path>[^\s#:)"]+)(?=[#)"])'
)


def site_path(path: Path) -> str:
    is_rendered = path.suffix in (".md", *IMAGES)
    if is_rendered and path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    return f"repository/{path.relative_to(ROOT)}{'' if is_rendered else '.md'}"


def directory_page(directory: Path) -> str:
    readme, name = directory / "README.md", directory.relative_to(ROOT)
    lines = [readme.read_text() if readme.exists() else f"# {name}\n"]
    lines.append(f"The directory `{name}` of the repository contains:\n")
    is_browsable = any(map(name.is_relative_to, BROWSABLE))
    for entry in sorted(os.listdir(directory)):
        if not UNLISTED.fullmatch(entry):
            lines.append(f"- [`{entry}`]({entry})" if is_browsable else f"- `{entry}`")
    return "\n".join(lines)


def render(path: Path, linked: list[Path]) -> str:
    """Returns the Markdown for a file or directory, and adds its links' targets to `linked`."""

    def relink(found: re.Match[str]) -> str:
        if not found["path"]:
            return found[0]
        target = ((path if path.is_dir() else path.parent) / found["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            return found[0]  # MkDocs reports it.
        linked.append(target)
        return os.path.relpath(site_path(target), Path(site_path(path)).parent)

    if path.is_dir():
        return CODE_OR_LINK.sub(relink, directory_page(path))
    text = path.read_text(errors="replace")
    if path.suffix == ".md":
        return CODE_OR_LINK.sub(relink, text)
    fence = "`" * 8
    return f"# {path.relative_to(ROOT)}\n\n{fence}{path.suffix[1:]}\n{text}\n{fence}\n"


def on_files(files: Files, config: MkDocsConfig) -> None:
    linked: list[Path] = []
    for file in files.documentation_pages():
        file.content_string = render(DOCS / file.src_uri, linked)
    while linked:
        path = linked.pop()
        if (uri := site_path(path)) not in files.src_uris:
            content = path.read_bytes() if path.suffix in IMAGES else render(path, linked)
            inclusion = InclusionLevel.NOT_IN_NAV
            files.append(File.generated(config, uri, content=content, inclusion=inclusion))
    for uri, source in ASSETS.items():
        files.append(File.generated(config, uri, abs_src_path=source))


def on_page_markdown(markdown: str, **_: object) -> str:
    """Removes rustdoc's attributes, as in `rust,no_run`: MkDocs would not recognize the fence."""
    return re.sub(r"(?m)^( *```\w+),.*", r"\1", markdown)


def on_page_content(html: str, page: Page, **_: object) -> str:
    if page.url.startswith("repository/"):
        page.meta["search"] = {"exclude": True}
    elif page.url.startswith("internals/"):
        page.meta["search"] = {"boost": 0.3}
    # GitHub needs `\|` in a table's code spans, but Python-Markdown keeps the backslash.
    html = re.sub(r"<td.*</td>", lambda cell: cell[0].replace(r"\|", "|"), html)
    if 'class="mermaid"' in html:
        html += f'<script src="{get_relative_url(MERMAID, page.url)}"></script>'
    return html
