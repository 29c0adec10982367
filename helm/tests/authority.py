"""Certificates as a company's own authority issues them, made with openssl."""

from __future__ import annotations

import subprocess
from pathlib import Path


class Authority:
    """Keeps ca.crt, and the latest tls.crt and tls.key, in a folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.make("ca", "-addext", "keyUsage=critical,keyCertSign")

    def make(self, name: str, *more: str) -> None:
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
        command += ["-subj", f"/CN=kontiki test {name}", "-days", "30"]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.crt", *more]
        subprocess.run(command, cwd=self.folder, check=True, capture_output=True)

    def issue(self, names: list[str]) -> list[Path]:
        """The files for a Secret, with a new key each time."""
        self.make(
            "tls",
            *("-CA", "ca.crt", "-CAkey", "ca.key"),
            *("-addext", "basicConstraints=CA:FALSE"),
            *("-addext", "extendedKeyUsage=serverAuth,clientAuth"),
            *("-addext", "subjectAltName=" + ",".join(f"DNS:{one}" for one in names)),
        )
        return [self.folder / name for name in ["tls.crt", "tls.key", "ca.crt"]]
