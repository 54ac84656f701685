"""Rewrites the pages that are generated from the code, and prints the files that changed. Review the diff."""

import argparse
import pathlib
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from tools.pages import alerts, apis, commands, configuration, metrics, python_api, transitions, zoo_cfg

Generators = Mapping[pathlib.Path, Callable[[], str]]

PAGES: Final[Mapping[str, Generators]] = {
    "alerts": {alerts.PAGE: alerts.page},
    "apis": {apis.PAGE: apis.page},
    "commands": commands.generators(),
    "configuration": {
        configuration.PAGE: configuration.page,
        configuration.REFERENCE: configuration.reference,
    },
    "metrics": {metrics.PAGE: metrics.page},
    "python_api": {python_api.PAGE: python_api.page},
    "transitions": {transitions.PAGE: transitions.page},
    "zoo_cfg": {zoo_cfg.PAGE: zoo_cfg.page},
}
"""For each name on the command line, its files and the functions that return their texts."""


def main(arguments: Sequence[str], pages: Mapping[str, Generators] = PAGES) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.pages", description=__doc__)
    parser.add_argument(
        "names", nargs="*", choices=pages, metavar="PAGE", help="any of %(choices)s; the default is all"
    )
    names = parser.parse_args(arguments).names
    for name in names or pages:
        for path, generate in pages[name].items():
            _rewrite(path, generate())


def _rewrite(path: pathlib.Path, text: str) -> None:
    if path.exists() and path.read_text() == text:
        return
    path.write_text(text)
    sys.stdout.write(f"rewrote {path}\n")


if __name__ == "__main__":
    main(sys.argv[1:])
