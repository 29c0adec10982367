"""Lists the third-party software in the binary, as license notices or as a bill of materials.

The crates are those that `cargo build -p kontiki` links for this machine, and on Linux those of the
simulator. Build scripts, macros and their dependencies only run during the build, and are omitted.
"""

import argparse
import html
import json
import os
import re
import subprocess
import sys
import uuid
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[2]
CONSOLE = ROOT / "node/gateway/console"
LICENSE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.rs$)", re.I)
# The compiled parts of the crates that contain a whole C or C++ project: name, license and files.
# The other license files in these crates cover programs and tests, or are alternatives.
BUNDLED = {
    "librocksdb-sys": (
        "rocksdb",
        "Apache-2.0 AND BSD-3-Clause AND BSD-2-Clause",
        ["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb", "rocksdb/util/xxhash.h"],
    ),
    "lz4-sys": ("lz4", "BSD-2-Clause", ["liblz4/lib/LICENSE"]),
    "zstd-sys": ("zstd", "BSD-3-Clause", ["zstd/LICENSE"]),
}
# The Debian packages that scripts/image-files copies from: license, and its texts beside the
# package's copyright file.
IMAGE_PACKAGES = {
    "libc6": ("LGPL-2.1-or-later", ["/usr/share/common-licenses/LGPL-2.1"]),
    "libgcc-s1": ("GPL-3.0-or-later WITH GCC-exception-3.1", ["/usr/share/common-licenses/GPL-3"]),
    "ca-certificates": ("MPL-2.0", []),
}

Json = dict[str, Any]


@dataclass
class Component:
    name: str
    version: str
    # The type and namespace of the package URL.
    ecosystem: str
    # An SPDX expression.
    license: str
    texts: list[str]
    remark: str = ""
    # Package URLs.
    dependencies: set[str] = field(default_factory=set)

    @property
    def url(self) -> str:
        return f"pkg:{self.ecosystem}/{quote(self.name)}@{quote(self.version)}"


def output(*command: str) -> str:
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8")
    if done.returncode != 0:
        sys.exit(f"kontiki: `{' '.join(command)}` failed, so the license notices are unknown")
    return done.stdout.strip()


def read_license(path: Path) -> str:
    text = path.read_text(encoding="utf-8", errors="replace")
    if path.suffix == ".h":
        [comment] = re.findall(r"/\*((?:(?!\*/).)*BSD 2-Clause License.*?)\*/", text, re.S)
        return re.sub(r"(?m)^ \* ?", "", comment)
    if path.suffix == ".html":
        text = html.unescape(re.sub(r"<[^>]*>", "", text))
        return re.sub(r"\n\s*\n", "\n\n", text)
    return text


def crate_texts(package: Json, rust_docs: Path) -> list[str]:
    folder = Path(package["manifest_path"]).parent
    files = []
    for parent, children, names in os.walk(folder):
        if package["name"] in BUNDLED:
            children.clear()
        has_only_licenses = os.path.basename(parent).lower() == "licenses"
        files += [Path(parent, it) for it in names if has_only_licenses or LICENSE_FILE.match(it)]
    files.sort()
    texts = [read_license(path) for path in files]
    if any(path.parent == folder for path in files):
        return texts
    # Some crates name their license, but are published without its text.
    for choice in sorted(re.split(r" OR | ?/ ?", package["license"] or "")):
        if (standard := rust_docs / f"licenses/{choice}.txt").exists():
            authors = ", ".join(package["authors"]) or f"The authors of {package['name']}"
            text = read_license(standard).replace("<year> <copyright holders>", authors)
            return [text, *texts]
    sys.exit(f"kontiki: found no license text for the crate {package['name']} in {folder}")


def crates(target: str, rust_docs: Path) -> list[Component]:
    """Returns Kontiki itself, then its third-party crates and the libraries in them."""
    metadata = output(
        "cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"
    )
    packages = {(it["name"], it["version"]): it for it in json.loads(metadata)["packages"]}
    # Unlike the metadata, the tree has only the features that this package enables.
    flags = "--locked --package=kontiki --edges=normal,no-proc-macro --prefix=depth --color=never"
    flags += " --package=kontiki-simulation" if "linux" in target else ""
    tree = output("cargo", "tree", f"--target={target}", *flags.split())
    found: dict[tuple[str, str], Component] = {}
    parents: list[Component] = []
    for depth, name, version in re.findall(r"(?m)^(\d+)(\S+) v(\S+)", tree):
        package, key = packages[name, version], (name, version)
        del parents[int(depth) :]
        if package["source"] is None and found:
            parents.append(next(iter(found.values())))  # Crates of the workspace count as Kontiki.
            continue
        if key not in found:
            texts = crate_texts(package, rust_docs) if parents else []
            expression = re.sub(r" ?/ ?", " OR ", package["license"])
            ecosystem = "cargo" if parents else "generic"
            found[key] = Component(name, version, ecosystem, expression, texts)
            if name in BUNDLED:
                library = bundled_library(package)
                found[library.name, library.version] = library
                found[key].dependencies.add(library.url)
        if parents:
            parents[-1].dependencies.add(found[key].url)
        parents.append(found[key])
    return list(found.values())


def bundled_library(package: Json) -> Component:
    name, expression, files = BUNDLED[package["name"]]
    # For example, 2.1.3+zstd.1.5.7.
    [version] = re.findall(r"\+.*?(\d+\.\d+\.\d+)$", package["version"])
    texts = [read_license(Path(package["manifest_path"]).parent / file) for file in files]
    return Component(name, version, "generic", expression, texts, f"in {package['name']}")


def runtimes(target: str, rust_docs: Path) -> list[Component]:
    def texts(*files: str) -> list[str]:
        return [read_license(rust_docs / file) for file in files]

    version = output("rustc", "--version").split()[1]
    standard = texts("licenses/Apache-2.0.txt", "COPYRIGHT-library.html")
    found = [Component("rust-std", version, "generic", "Apache-2.0 OR MIT", standard)]
    if "linux" in target:
        version = output("c++", "-dumpfullversion", "-dumpversion")
        expression = "GPL-3.0-or-later WITH GCC-exception-3.1"
        gcc = texts("licenses/GCC-exception-3.1.txt", "licenses/GPL-3.0-or-later.txt")
        found += [
            Component(it, version, "generic", expression, gcc) for it in ["libstdc++", "libgcc"]
        ]
    return found


def console_libraries() -> list[Component]:
    """The bundle ends with the libraries' licenses, each after a line with name and version."""
    lock = json.loads((CONSOLE / "web/package-lock.json").read_bytes())["packages"]
    versions = lock[""]["dependencies"]
    bundle = (CONSOLE / "generated/console.js").read_text(encoding="utf-8")
    titles = "|".join(re.escape(f"{name} {version}") for name, version in versions.items())
    _, *parts = re.split(rf"(?m)^({titles})$", bundle.rstrip().removesuffix("*/"))
    texts = dict(zip(parts[::2], parts[1::2], strict=True))
    found = []
    for name, version in versions.items():
        expression, text = lock[f"node_modules/{name}"]["license"], texts[f"{name} {version}"]
        found.append(Component(name, version, "npm", expression, [text], "in the console"))
    return found


def image_packages() -> list[Component]:
    system = output("sh", "-c", ". /etc/os-release && echo $ID")
    architecture = output("dpkg", "--print-architecture")
    found = []
    for name, (expression, files) in IMAGE_PACKAGES.items():
        fields = "${Architecture} ${Version} ${source:Package}\\n"
        rows = map(str.split, output("dpkg-query", "--show", "-f", fields, name).splitlines())
        [(_, version, source)] = [row for row in rows if row[0] in (architecture, "all")]
        texts = [read_license(Path(it)) for it in [f"/usr/share/doc/{name}/copyright", *files]]
        remark = f"only in the container image; from {system}'s source package {source} {version}"
        found.append(Component(name, version, f"deb/{system}", expression, texts, remark))
    return found


def notices(product: Component, components: list[Component], target: str) -> str:
    """A list of the components, followed by each distinct text with those that it covers."""
    lines = [f"Third-party software in Kontiki {product.version} for {target}", ""]
    groups: dict[str, tuple[str, list[str]]] = {}
    for it in components:
        title = f"{it.name} {it.version}"
        lines.append(f"{title}: {it.license}" + (f" ({it.remark})" if it.remark else ""))
        for text in it.texts:
            _, titles = groups.setdefault(" ".join(text.split()), (text, []))
            if title not in titles:
                titles.append(title)
    for text, titles in groups.values():
        lines += ["", "=" * 80, *titles, "-" * 80, text.strip("\n")]
    return "\n".join(lines)


def bill_of_materials(product: Component, components: list[Component], target: str) -> str:
    def describe(it: Component, kind: str) -> Json:
        entry = {"type": kind, "bom-ref": it.url, "name": it.name, "version": it.version}
        entry |= {"description": it.remark} if it.remark else {}
        return {**entry, "purl": it.url, "licenses": [{"expression": it.license}]}

    content = {
        "metadata": {
            "component": describe(product, "application"),
            "properties": [{"name": "cdx:rustc:sbom:target:triple", "value": target}],
        },
        "components": [describe(it, "library") for it in components],
        "dependencies": [
            {"ref": it.url, "dependsOn": sorted(it.dependencies)} for it in [product, *components]
        ],
    }
    # Derived from the content, so that the file is reproducible.
    serial = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(content))
    header = {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn}
    return json.dumps({**header, "version": 1, **content}, indent=2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("notices", type=Path, help="text file to write")
    parser.add_argument("--bill", type=Path, help="CycloneDX file to write")
    parser.add_argument("--image", action="store_true", help="include the image's other files")
    options = parser.parse_args()
    target = os.environ.get("CARGO_BUILD_TARGET") or output("rustc", "--print=host-tuple")
    rust_docs = Path(output("rustc", "--print=sysroot")) / "share/doc/rust"
    if not (rust_docs / "licenses").is_dir():
        sys.exit(f"kontiki: {rust_docs}/licenses not found; use a Rust toolchain from rustup")
    product, *components = crates(target, rust_docs)
    others = runtimes(target, rust_docs) + console_libraries()
    others += image_packages() if options.image else []
    product.dependencies.update(it.url for it in others)
    components = sorted(components + others, key=lambda it: (it.name, it.version))
    for path, render in (options.notices, notices), (options.bill, bill_of_materials):
        if path:
            path.write_text(render(product, components, target) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
