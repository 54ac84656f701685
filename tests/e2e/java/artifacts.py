"""Kafka's own tools and servers, as Maven serves them: resolved once, and kept outside the tree.

They are found in the local Maven repository again; only a list of their paths is kept here, one file a version and pom.
"""

import hashlib
import os
import pathlib
import subprocess
from typing import Final

VERSIONS: Final = ("3.9.2", "4.4.0")
"""The last of the 3.9 line, and the newest that is served."""
ON_ZOOKEEPER: Final = "2.8.2"
"""The release that leaves ZooKeeper in the gate."""

CACHE: Final = "TESTS_CACHE"
"""The environment variable that names another place than ~/.cache/quorate-tests."""

QUICK_START: Final = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
)
"""Options for a JVM that lives for seconds."""

_POM: Final = pathlib.Path(__file__).with_name("pom.xml")
ZOOKEEPER_POM: Final = _POM.with_name("zookeeper.xml")
OLD_ZOOKEEPERS: Final = ("3.4.6", "3.4.14", "3.5.10")
"""The first ignores unknown requests; the others close the connection."""
NEWEST_ZOOKEEPER: Final = "3.9.5"
"""The control of the differential test."""
CURATOR_POM: Final = _POM.with_name("curator.xml")
CURATOR: Final = "5.9.0"
SUITES_POM: Final = _POM.with_name("suites.xml")
SUITES: Final = "4.4.0"
"""The release whose own tests run on our controllers."""
ZOOKEEPER_SUITE_POM: Final = _POM.with_name("zookeeper-suite.xml")
ZOOKEEPER_SUITE: Final = "3.9.4"
"""The release whose own tests run on our members."""
JMX_EXPORTER_POM: Final = _POM.with_name("jmx-exporter.xml")
JMX_EXPORTER: Final = "1.0.1"
_TRIES: Final = 3
"""Downloads are retried; Maven keeps what it has fetched."""
_WITHIN_S: Final = 600.0
"""The first time everything is fetched; that is a hundred archives and 110 MB."""


def class_path(version: str, pom: pathlib.Path = _POM) -> str:
    """All JAR files of this version of Kafka. `pom`: what belongs to them.

    Raises:
        RuntimeError: Maven cannot resolve them.
    """
    known = hashlib.sha256(pom.read_bytes()).hexdigest()[:12]
    kept = cache() / f"kafka-{version}-{known}.classpath"
    if kept.exists():
        found = kept.read_text().strip()
        if all(pathlib.Path(path).exists() for path in found.split(os.pathsep)):
            return found
    kept.parent.mkdir(parents=True, exist_ok=True)
    unfinished = kept.with_suffix(f".{os.getpid()}")
    command = ["mvn", "-q", "-B", "-f", str(pom), f"-Dkafka={version}"]
    command += ["validate", "dependency:build-classpath", f"-Dmdep.outputFile={unfinished}"]
    for _ in range(_TRIES):
        done = subprocess.run(command, capture_output=True, text=True, timeout=_WITHIN_S, check=False)
        if done.returncode == 0:
            break
    else:
        raise RuntimeError(f"{' '.join(command)} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    unfinished.rename(kept)
    return kept.read_text().strip()


def zookeeper_class_path(release: str) -> str:
    """Kafka's archives have what ZooKeeper's list leaves to its user: snappy, and metrics."""
    provided = [
        one for one in class_path("3.9.2").split(os.pathsep) if "snappy" in one or "dropwizard" in one
    ]
    return os.pathsep.join([class_path(release, ZOOKEEPER_POM), *provided])


def cache() -> pathlib.Path:
    """The folder for what tests fetch or build once."""
    named = os.environ.get(CACHE)
    return pathlib.Path(named) if named else pathlib.Path.home() / ".cache" / "quorate-tests"


if __name__ == "__main__":  # downloads what the default run needs
    for _version in VERSIONS:
        class_path(_version)
        class_path(_version, _POM.parent.parent / "kafka" / "home.xml")
    class_path(ON_ZOOKEEPER)
    for _version in (*OLD_ZOOKEEPERS, NEWEST_ZOOKEEPER):
        class_path(_version, ZOOKEEPER_POM)
    class_path(CURATOR, CURATOR_POM)
    class_path(SUITES, SUITES_POM)
    class_path(JMX_EXPORTER, JMX_EXPORTER_POM)
