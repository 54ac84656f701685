"""The options that several benchmarks have: counts, and the sides of a comparison."""

import argparse
import shutil
import sys
from collections.abc import Sequence
from typing import Final

THIS_TREE: Final = (sys.executable, "-P", "-m", "quorate")
"""The `quorate` command of the installation that runs the benchmark."""


class InvalidOptions(Exception):
    """The message says which option is wrong, and why."""


def count(text: str) -> int:
    """Parses the value of an option that counts something."""
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return number


def add_times(parser: argparse.ArgumentParser, *, default: int, what: str) -> None:
    parser.add_argument("--times", type=count, default=default, metavar="N", help=f"{what} (%(default)s)")


def add_settings(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--set", nargs="+", default=[], metavar="KEY=VALUE", help="settings of the controllers of all sides"
    )


def parse_settings(option: str, texts: Sequence[str]) -> dict[str, str]:
    if not all("=" in text for text in texts):
        raise InvalidOptions(f"{option}: give each setting as KEY=VALUE")
    return dict(text.split("=", 1) for text in texts)


def add_kafka_controllers(parser: argparse.ArgumentParser, *, heap: str = "4g") -> None:
    parser.add_argument("--kafka", default="4.4.0", metavar="RELEASE", help="Kafka's release (%(default)s)")
    parser.add_argument(
        "--kafka-heap",
        default=heap,
        metavar="SIZE",
        help="the heap of each Kafka controller (%(default)s)",
    )


def _side_choices(peer: str | None) -> str:
    return "quorate, " + (f"{peer}, " if peer else "")


def _default_sides(peer: str | None) -> Sequence[str]:
    return ("quorate", peer) if peer else ("quorate",)


def add_sides(parser: argparse._ActionsContainer, *, peer: str | None) -> None:
    parser.add_argument(
        "--sides",
        nargs="+",
        metavar="SIDE",
        help=f"{_side_choices(peer)}or NAME=PATH of another `quorate` command than this tree's; "
        f"the tables have the first side's ratio to each other side ({' '.join(_default_sides(peer))})",
    )


def side_commands(sides: Sequence[str] | None, *, peer: str | None) -> dict[str, Sequence[str] | None]:
    """Returns the `quorate` command of each side by its name. The peer, which is another product, has None.

    Raises:
        InvalidOptions: two sides have one name, or a side names no executable file.
    """
    commands: dict[str, Sequence[str] | None] = {}
    for side in sides or _default_sides(peer):
        name, _, path = side.partition("=")
        if name in commands:
            raise InvalidOptions("--sides: each side needs a name of its own")
        if side == "quorate":
            commands[name] = THIS_TREE
        elif side == peer:
            commands[name] = None
        else:
            program = shutil.which(path)
            if program is None:
                raise InvalidOptions(
                    f"--sides {side}: give {_side_choices(peer)}or NAME=PATH of an executable `quorate` command"
                )
            commands[name] = (program,)
    return commands
