"""Measures with JaCoCo which branches of Kafka's controller the histories reach.

A method decides something if it has a branch. One that is never reached needs a reason in unreached.txt, so a run
beside a new release lists the methods that it has added.
"""

import fnmatch
import os
import pathlib
import re
import subprocess
from collections.abc import Iterable, Sequence
from typing import Final
from xml.etree import ElementTree

import attrs

from tests.e2e.java.artifacts import QUICK_START, class_path

_JACOCO: Final = "0.8.16"
_POM: Final = pathlib.Path(__file__).with_name("jacoco.xml")
_REASONS: Final = pathlib.Path(__file__).with_name("unreached.txt")
_PACKAGES: Final = ("org/apache/kafka/controller", "org/apache/kafka/metadata/placement")
_MEASURED: Final = re.compile(r"\w+(Manager|Placer|Tracker)|PartitionChangeBuilder")
_COUNTERS: Final = "kafka.exec"


@attrs.frozen(kw_only=True)
class Method:
    source: str
    """The outermost class."""
    name: str
    """With its classes. A lambda has no number, since that changes with each release."""
    is_reached: bool
    branches: int
    reached_branches: int


@attrs.frozen
class Coverage:
    methods: Sequence[Method]
    explained: Sequence[str]
    """The patterns of unreached.txt."""

    @property
    def unexplained(self) -> list[str]:
        return sorted(
            {one.name for one in self.methods if not one.is_reached and not self._is_explained(one)}
        )

    @property
    def outdated(self) -> list[str]:
        unreached = [one.name for one in self.methods if not one.is_reached]
        return [pattern for pattern in self.explained if not fnmatch.filter(unreached, pattern)]

    def _is_explained(self, method: Method) -> bool:
        return not method.is_reached and any(fnmatch.fnmatchcase(method.name, one) for one in self.explained)

    def __str__(self) -> str:
        lines = [f"{'branches reached':>49}   without the methods of {_REASONS.name}"]
        for source in sorted({one.source for one in self.methods}):
            methods = [one for one in self.methods if one.source == source]
            reachable = [one for one in methods if not self._is_explained(one)]
            lines.append(f"{source:32} {_share(methods)}   {_share(reachable)}")
        lines += [f"never reached, and {_REASONS.name} has no reason: {name}" for name in self.unexplained]
        lines += [f"reached or gone, but still in {_REASONS.name}: {name}" for name in self.outdated]
        return "\n".join(lines)


def _share(methods: Sequence[Method]) -> str:
    reached, total = sum(one.reached_branches for one in methods), sum(one.branches for one in methods)
    return f"{reached:3} of {total:3} {100 * reached // max(total, 1):3} %"


def _archive(classes: str, prefix: str) -> str:
    return next(one for one in classes.split(os.pathsep) if pathlib.Path(one).name.startswith(prefix))


def begin(directory: pathlib.Path) -> str:
    """Drops former counts, and returns the option with which a JVM adds its own."""
    (directory / _COUNTERS).unlink(missing_ok=True)
    archive = _archive(class_path(_JACOCO, _POM), "org.jacoco.agent")
    classes = ":".join(f"{package.replace('/', '.')}.*" for package in _PACKAGES)
    return f"-javaagent:{archive}=destfile={directory / _COUNTERS},includes={classes}"


def measure(directory: pathlib.Path, release: str) -> Coverage:
    tool, report = _archive(class_path(_JACOCO, _POM), "org.jacoco.cli"), directory / "kafka.xml"
    options = ["--classfiles", _archive(class_path(release), "kafka-metadata-"), "--xml", report, "--quiet"]
    subprocess.run(
        ["java", *QUICK_START, "-jar", tool, "report", directory / _COUNTERS, *options], check=True
    )
    return read(report.read_text(), _REASONS.read_text())


def read(report: str, reasons: str) -> Coverage:
    patterns = [line.strip() for line in reasons.splitlines() if line.startswith(" ")]
    return Coverage(list(_deciding_methods(ElementTree.fromstring(report))), patterns)


def _deciding_methods(report: ElementTree.Element) -> Iterable[Method]:
    for element in report.iter("class"):
        package, _, classes = element.get("name").rpartition("/")
        source = classes.partition("$")[0]
        if package not in _PACKAGES or not _MEASURED.fullmatch(source):
            continue
        for method in element.iter("method"):
            counters = {one.get("type"): (int(one.get("covered")), int(one.get("missed"))) for one in method}
            if "BRANCH" in counters:
                yield Method(
                    source=source,
                    name=_name(classes, method),
                    is_reached=counters["METHOD"][0] > 0,
                    branches=sum(counters["BRANCH"]),
                    reached_branches=counters["BRANCH"][0],
                )


def _name(classes: str, method: ElementTree.Element) -> str:
    return re.sub(r"\$\d+$", "", f"{classes}.{method.get('name')}")
