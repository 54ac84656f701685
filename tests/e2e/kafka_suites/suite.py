"""The parts of Kafka's own tests, what is expected of them, and the JVM that runs them."""

import pathlib
from collections.abc import Iterable
from typing import Final

from tests.e2e.java import artifacts
from tests.e2e.junit import verdicts
from tests.e2e.junit.worker import shim_command

PARTS: Final = ("gate", "sample", "kills", "whole")
CODE: Final = (
    *(
        f"quorate/{folder}/**/*.py"
        for folder in ("admin", "cli", "disks", "local", "network", "server", "zookeeper")
    ),
    "raft/**/*.py",
    "controller/**/*.py",
    "metadata/**/*.py",
    "tests/e2e/junit/*.java",
    "tests/e2e/kafka_suites/shim/*.java",
    "tests/e2e/java/suites.xml",
)
"""All that a result depends on: the controller's source, the shim, and the list of Kafka's jars."""
_HERE: Final = pathlib.Path(__file__).resolve().parent
_OPENED: Final = (
    *(f"java.base/java.{name}" for name in ("io", "lang", "nio", "nio.file", "text", "time", "util")),
    *(f"java.base/java.util.{name}" for name in ("concurrent", "regex", "stream")),
    "java.security.jgss/sun.security.krb5",
)


def part(name: str) -> list[tuple[str, str]]:
    return verdicts.read_part(_HERE / "parts" / f"{name}.txt")


def expectations(*, control: bool = False) -> dict[str, verdicts.Expectation]:
    return verdicts.read_expectations(_HERE / "expectations.toml", control=control)


def java_command(*, control: bool, kill_ms: int, loose_classes: Iterable[str]) -> list[str]:
    options = [
        *("-Xms512m", "-Xmx2g", "-Xss4m", "-XX:ReservedCodeCacheSize=160m", "-XX:+UseTransparentHugePages"),
        *(f"--add-opens={package}=ALL-UNNAMED" for package in _OPENED),
        *(f"-Dshim.control={control}", f"-Dshim.kill.ms={kill_ms}"),
    ]
    return [*shim_command(_HERE / "shim", artifacts.SUITES, artifacts.SUITES_POM, options), *loose_classes]
