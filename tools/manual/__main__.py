"""Builds the documentation site. Any warning, such as a broken link, fails the build."""

import argparse
import pathlib
import sys
from collections.abc import Sequence

from tools.pages import ROOT


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.manual", description=__doc__)
    parser.add_argument(
        "output", nargs="?", type=pathlib.Path, default=ROOT / "build" / "site", help="default: build/site"
    )
    parser.add_argument("--fresh", action="store_true", help="also rebuild the pages that did not change")
    options = parser.parse_args(arguments)
    try:
        from sphinx.cmd.build import build_main
    except ImportError:
        parser.error("Sphinx is not installed; run pip install -e '.[docs]'")

    flags = ["--quiet", "--fail-on-warning", "--conf-dir", str(ROOT / "docs")]
    if options.fresh:
        flags.append("--fresh-env")
    exit_code = build_main([*flags, str(ROOT), str(options.output)])
    if exit_code == 0:
        sys.stdout.write(f"Open {(options.output / 'index.html').resolve().as_uri()}\n")
    return exit_code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
