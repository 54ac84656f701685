"""Imports the lab's lessons and returns them in the order of the web page's menu."""

import importlib
from typing import Final

from quorate.lab.lesson import Lesson

_MODULES: Final[tuple[str, ...]] = (
    "raft",
    "agreement",
    "split_brain",
    "quorums",
    "paxos",
    "zookeeper",
    "kraft_way",
    "controller_failover",
    "paxos_and_raft",
    "cluster",
)


def lessons() -> tuple[Lesson, ...]:
    return tuple(importlib.import_module(f"quorate.lab.lessons.{name}").LESSON for name in _MODULES)
