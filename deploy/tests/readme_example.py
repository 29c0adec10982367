"""Runs the README's first example on `kontiki dev`. Needs only Python, also on macOS."""

import re
import subprocess
import tempfile
from pathlib import Path

from harness import KONTIKI, TIMEOUT_S, DevCluster

README = Path(__file__).resolve().parents[2] / "README.md"


def main() -> None:
    example = re.findall(r"```sh\n(.*?)```", README.read_text(encoding="utf-8"), re.DOTALL)[0]
    [record] = re.findall(r'echo "(.*)"', example)
    with tempfile.TemporaryDirectory() as folder, DevCluster(Path(folder)) as cluster:
        variables = cluster.client_environment() | {"PROGRAM": KONTIKI}
        command = ["sh", "-ec", f'kontiki() {{ "$PROGRAM" "$@"; }}\n{example}']
        output = subprocess.check_output(command, env=variables, text=True, timeout=TIMEOUT_S)
    assert record in output, output
    print("example: 1 passed, 0 failed")


if __name__ == "__main__":
    main()
