"""Checks that a distribution or an installation has every module and data file of the source, and nothing else.

python -P tools/check_package.py DIST…    wheels and sdists
python -P tools/check_package.py          this Python's installation, editable or not; imports every module
"""

import importlib
import importlib.resources
import importlib.util
import os
import sys
import tarfile
import zipfile
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SDIST_FILES = {
    "LICENSE",
    "MANIFEST.in",
    "NOTICE",
    "PKG-INFO",
    "README.md",
    "pyproject.toml",
    "setup.cfg",
    "setup.py",
}
FOLDERS = {
    "quorate": "quorate",
    "docs": "quorate/docs.d",
    **{name: f"quorate/{name}" for name in ("raft", "metadata", "controller", "broker")},
}
"""The installed path of each top-level folder."""


def package_files(package: Path) -> list[str]:
    """Returns the paths of a package's files from its parent. Of the manual, only the pages count."""
    walk = os.walk(package, followlinks=True)
    paths = [Path(folder, name).relative_to(package.parent) for folder, _, names in walk for name in names]
    return [
        path.as_posix()
        for path in paths
        if "__pycache__" not in path.parts and (path.suffix == ".md" or "docs.d" not in path.parts)
    ]


def source_files() -> dict[str, str]:
    """Maps each file's installed path to its path in the repository. It does not depend on the links."""
    files = {}
    for folder, target in FOLDERS.items():
        for path in (ROOT / folder).rglob("*.md" if folder == "docs" else "*"):
            name = f"{target}/{path.relative_to(ROOT / folder).as_posix()}"
            if "__pycache__" not in path.parts and path.is_file() and name not in FOLDERS.values():
                files[name] = path.relative_to(ROOT).as_posix()
    return files


def differences(expected: Iterable[str], actual: Iterable[str]) -> list[str]:
    expected, actual = set(expected), set(actual)
    missing = [f"{name} is missing" for name in sorted(expected - actual)]
    return missing + [f"{name} does not belong there" for name in sorted(actual - expected)]


def check_wheel(path: Path) -> list[str]:
    with zipfile.ZipFile(path) as wheel:
        return differences(source_files(), (name for name in wheel.namelist() if ".dist-info/" not in name))


def check_sdist(path: Path) -> list[str]:
    with tarfile.open(path) as sdist:
        names = [member.name.partition("/")[2] for member in sdist if not member.isdir()]
    expected = {*source_files().values(), *SDIST_FILES}
    return differences(expected, (name for name in names if ".egg-info/" not in name))


def check_installation() -> list[str]:
    installed = package_files(Path(str(importlib.resources.files("quorate"))))
    # An editable installation must not expose the repository's folders under other names.
    for name in {path.parent.name for path in ROOT.glob("*/__init__.py")} - {"quorate"}:
        spec = importlib.util.find_spec(name)
        if spec and spec.origin and Path(spec.origin).resolve().parent.parent == ROOT:
            installed.append(name)
    if problems := differences(source_files(), installed):
        return problems
    for name in source_files():
        if name.endswith(".py") and not name.endswith("__main__.py"):
            importlib.import_module(name.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
    return []


def main(paths: list[Path]) -> int:
    results = {path.name: (check_wheel if path.suffix == ".whl" else check_sdist)(path) for path in paths}
    results = results or {f"the installation in {sys.prefix}": check_installation()}
    for name, problems in results.items():
        for line in problems or [f"all {len(source_files())} files, and no others"]:
            sys.stdout.write(f"{name}: {line}\n")
    return 1 if any(results.values()) else 0


if __name__ == "__main__":
    sys.exit(main([Path(arg) for arg in sys.argv[1:]]))
