"""Writes reproducible archives, with the same code on Linux and macOS and no container engine.

archives.py tarball DIRECTORY FILE     a compressed archive of the directory
archives.py image DIRECTORY FILE NAME  an OCI archive, whose only layer is the directory
archives.py merge LAYOUT FILE...       an OCI layout, with one index of these archives' images

All entries get the time $SOURCE_DATE_EPOCH.
"""

import gzip
import hashlib
import json
import os
import re
import shlex
import sys
import tarfile
import tempfile
import time
from collections.abc import Mapping
from io import BytesIO
from pathlib import Path
from typing import Any

CONTAINERFILE = Path(__file__).resolve().parents[1] / "Containerfile"
# The directory in which the Containerfile's first stage runs scripts/image-files.
STAGED = "/build/image"
MEDIA_TYPE = "application/vnd.oci.image."
# ELF's machine numbers.
ARCHITECTURES = {62: "amd64", 183: "arm64"}

Json = dict[str, Any]
Owners = Mapping[str, tuple[int, int]]


def build_time() -> int:
    return int(os.environ["SOURCE_DATE_EPOCH"])


def tar(folder: Path, prefix: str = "", owners: Owners | None = None) -> bytes:
    """Archives a directory's content. The content of the paths in `owners` is not root's."""

    def normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = ""
        entry.mtime = build_time()
        for path, owner in (owners or {}).items():
            if Path(path) in Path("/", entry.name).parents:
                entry.uid, entry.gid = owner
        return entry

    buffer = BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in [folder] if prefix else sorted(folder.iterdir()):
            archive.add(path, prefix or path.name, filter=normalize)
    return buffer.getvalue()


def compress(data: bytes) -> bytes:
    return gzip.compress(data, compresslevel=6, mtime=0)


def last_stage(containerfile: str) -> tuple[Json, Owners]:
    """Returns the image's configuration, and the owners of its directories' content."""
    _, found, stage = containerfile.replace("\\\n", "").partition("\nFROM scratch\n")
    config: Json = {}
    owners = {}
    for line in stage.splitlines() if found else ["FROM"]:
        instruction, _, value = line.strip().partition(" ")
        if not instruction or instruction.startswith("#"):
            continue
        if line == f"COPY --from=build {STAGED} /":
            continue
        if copy := re.fullmatch(rf"COPY --from=build --chown=(\d+):(\d+) {STAGED}(\S+) \3", line):
            owners[copy[3]] = int(copy[1]), int(copy[2])
        elif instruction == "ENV" and "$" not in value:
            config.setdefault("Env", []).extend(shlex.split(value))
        elif instruction == "EXPOSE":
            config.setdefault("ExposedPorts", {}).update({f"{it}/tcp": {} for it in value.split()})
        elif instruction in ("ENTRYPOINT", "CMD"):
            config[instruction.title()] = json.loads(value)
        elif key := {"USER": "User", "WORKDIR": "WorkingDir"}.get(instruction):
            config[key] = value
        else:
            sys.exit(f"kontiki: add support for the Containerfile's `{line}` to {__file__}")
    return config, owners


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def blob_path(descriptor: Json) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def add_blob(layout: Path, kind: str, content: bytes | Json) -> Json:
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    descriptor = {"mediaType": MEDIA_TYPE + kind, "digest": digest(data), "size": len(data)}
    (layout / "blobs/sha256").mkdir(parents=True, exist_ok=True)
    (layout / blob_path(descriptor)).write_bytes(data)
    return descriptor


def document(kind: str, **fields: object) -> Json:
    return {"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, **fields}


def write_index(layout: Path, descriptor: Json) -> None:
    (layout / "index.json").write_text(
        json.dumps(document("index.v1+json", manifests=[descriptor]))
    )
    (layout / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))


def write_image(root: Path, layout: Path, name: str) -> None:
    config, owners = last_stage(CONTAINERFILE.read_text())
    with open(root / "usr/bin/kontiki", "rb") as program:
        machine = int.from_bytes(program.read(20)[18:], "little")
    platform = {"architecture": ARCHITECTURES[machine], "os": "linux"}
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(build_time()))
    files = tar(root, owners=owners)
    layer = add_blob(layout, "layer.v1.tar+gzip", compress(files))
    content = {
        "created": created,
        **platform,
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [digest(files)]},
        "history": [{"created": created, "created_by": "make release"}],
    }
    settings = add_blob(layout, "config.v1+json", content)
    manifest = document("manifest.v1+json", config=settings, layers=[layer])
    descriptor = add_blob(layout, "manifest.v1+json", manifest)
    names = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
    write_index(layout, descriptor | {"platform": platform, "annotations": names})
    # Docker reads this file instead of the index, unless it uses containerd's image store.
    entry = {"Config": blob_path(settings), "RepoTags": [name], "Layers": [blob_path(layer)]}
    (layout / "manifest.json").write_text(json.dumps([entry]))


def merge(layout: Path, files: list[str]) -> None:
    manifests = []
    for file in files:
        with tarfile.open(file) as archive:
            contents = {it.name: data.read() for it in archive if (data := archive.extractfile(it))}
        for name, content in contents.items():
            if name.startswith("blobs/"):
                add_blob(layout, "", content)
        [descriptor] = json.loads(contents["index.json"])["manifests"]
        del descriptor["annotations"]
        manifests.append(descriptor)
    index = document("index.v1+json", manifests=manifests)
    write_index(layout, add_blob(layout, "index.v1+json", index))


def main() -> None:
    match sys.argv[1:]:
        case ["tarball", folder, file]:
            Path(file).write_bytes(compress(tar(Path(folder), prefix=Path(folder).name)))
        case ["image", folder, file, name]:
            with tempfile.TemporaryDirectory() as layout:
                write_image(Path(folder), Path(layout), name)
                Path(file).write_bytes(tar(Path(layout)))
        case ["merge", layout, *files] if files:
            merge(Path(layout), files)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
