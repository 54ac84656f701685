"""Runs import-linter on the packages of quorate: `python tools/lint_imports.py`.

import-linter looks for packages in one folder or in a namespace. Quorate's packages are mapped from several folders,
so this script gives it a temporary namespace of symbolic links.
"""

import os
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from pathlib import Path


def main() -> int:
    root = Path(__file__).resolve().parent.parent
    linter = Path(sysconfig.get_path("scripts")) / "lint-imports"
    with tempfile.TemporaryDirectory() as folder:
        namespace = Path(folder) / "quorate"
        namespace.mkdir()
        settings = tomllib.loads((root / "pyproject.toml").read_text())["tool"]["importlinter"]
        for package in (name.removeprefix("quorate.") for name in settings["root_packages"]):
            (namespace / package).symlink_to(root / package, target_is_directory=True)
        environment = {**os.environ, "PYTHONPATH": folder}
        return subprocess.run([linter, "--no-logo"], cwd=root, env=environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
