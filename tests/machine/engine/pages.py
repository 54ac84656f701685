"""The manual's commands that the guest runs."""

import re
from typing import Final

from tests import ROOT

_COMMAND: Final = re.compile(r"^ {4,}(?:\$ )?(.*\bdocker .*)$", re.MULTILINE)


def _command(page: str, ending: str) -> str:
    """Returns the page's one Docker command that ends with this pattern."""
    commands = _COMMAND.findall((ROOT / "docs" / page).read_text())
    matches = {command for command in commands if re.search(f"{ending}$", command)}
    assert len(matches) == 1, f"{page} must have one command that ends with {ending}, but has {matches}"
    return matches.pop()


def standalone_start() -> str:
    return _command("ensemble-containers.md", "zookeeper start")


def ensemble_start() -> str:
    return _command("ensemble-containers.md", "ensemble.yaml up -d")


def kafka_steps() -> list[str]:
    """The steps that create a cluster, in configs/deploy/compose."""
    endings = (r"> \.env", "^BOOTSTRAP_QUORUM=true .*", "topics create .*", "^docker .* kafka.yaml up -d .+")
    return [_command("containers.md", ending) for ending in endings]


def storage_info() -> str:
    return _command("containers.md", "quorate-container storage info .*")
