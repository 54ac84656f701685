"""Finds Java, and builds Apache Kafka's class path from an unpacked distribution or by downloading it with Maven.

Maven runs with the user's own settings: mirrors, proxies and the local repository are as configured there, and this
file has no address. The class path is cached as a list of paths, one file per version.
"""

import hashlib
import os
import pathlib
import re
import shutil
import subprocess
from typing import Final

from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.path_checks import exists
from quorate.metadata.records.features import NEW_CLUSTER_METADATA_VERSION, parse_supported_release
from quorate.metadata.reporting import Announce, ignore

DEFAULT_VERSION: Final = "4.4.0"
"""The newest release that was tested with every feature of the quorum."""

_POM: Final = """<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Kafka's broker, as Maven serves it, for `quorate kafka up`; -Dkafka=VERSION. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate</groupId>
  <artifactId>kafka-broker</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka}</version>
      <exclusions>
        <exclusion>
          <groupId>org.slf4j</groupId>
          <artifactId>slf4j-reload4j</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>1.7.36</version>
    </dependency>
    <dependency>
      <groupId>ch.qos.reload4j</groupId>
      <artifactId>reload4j</artifactId>
      <version>1.2.27</version>
    </dependency>
  </dependencies>
</project>
"""
_NEWER_ZOOKEEPER: Final = """    <dependency>
      <groupId>org.apache.zookeeper</groupId>
      <artifactId>zookeeper</artifactId>
      <version>3.5.9</version>
      <exclusions>
        <exclusion>
          <groupId>org.slf4j</groupId>
          <artifactId>slf4j-log4j12</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
"""
_POM_BEFORE_2_4: Final = _POM.replace("kafka_2.13", "kafka_2.12").replace(
    "  </dependencies>\n", _NEWER_ZOOKEEPER
)
"""The Maven project for Kafka before 2.4.

These releases were not built for Scala 2.13, and their ZooKeeper 3.4 resolves no address on Java 14 and newer.
"""
_TOOLS: Final = """    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>${kafka}</version>
      <exclusions>
        <exclusion>
          <groupId>org.slf4j</groupId>
          <artifactId>slf4j-reload4j</artifactId>
        </exclusion>
        <exclusion>
          <groupId>org.apache.logging.log4j</groupId>
          <artifactId>log4j-slf4j-impl</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
"""
_MAVEN_WITHIN_S: Final = 900.0
"""The first run downloads about 110 MB."""
_CACHE: Final = "quorate/kafka"


def java() -> str:
    """The brokers' Java: from JAVA_HOME, else from PATH.

    Raises:
        Refused: there is none.
    """
    home = os.environ.get("JAVA_HOME")
    if home:
        executable = pathlib.Path(home) / "bin" / "java"
        if exists(executable):
            return str(executable)
    on_path = shutil.which("java")
    if on_path is None:
        raise Refused(
            "Apache Kafka brokers need Java, and it was not found.",
            why="there is no java in JAVA_HOME or PATH",
            remedy="install a JRE of version 17 or newer (on Debian: default-jre-headless), or use Quorate's own\n"
            "lightweight brokers: `quorate dev`",
        )
    return on_path


def from_home(home: pathlib.Path) -> str:
    """The class path of an unpacked distribution.

    Raises:
        Refused: the directory is not a distribution.
    """
    libraries = home / "libs"
    if not any(libraries.glob("kafka_2.*.jar")):
        raise Refused(
            "The directory is not a distribution of Apache Kafka.",
            where=str(home),
            why=f"there is no kafka_2.*.jar in {libraries}",
            remedy="name the directory that contains bin, config and libs",
        )
    return str(libraries / "*")


def from_maven(version: str, announce: Announce = ignore, *, with_tools: bool = False) -> str:
    """The class path of a release. Maven downloads it if necessary, which is announced because it is slow.

    Raises:
        Refused: Maven is missing, or it does not find the release. TimedOut: timeout.
    """
    project = _POM_BEFORE_2_4 if version.startswith(("2.0.", "2.1.", "2.2.", "2.3.")) else _POM
    if with_tools:
        project = project.replace("  </dependencies>\n", _TOOLS)
    cached = _cache() / f"kafka-{version}-{hashlib.sha256(project.encode()).hexdigest()[:12]}.classpath"
    if exists(cached):
        class_path = cached.read_text().strip()
        if all(exists(pathlib.Path(path)) for path in class_path.split(os.pathsep)):
            return class_path
    if shutil.which("mvn") is None:
        raise Refused(
            "Apache Kafka is downloaded with Maven, and mvn was not found.",
            remedy="install Maven (on Debian: maven), or unpack a distribution of Apache Kafka and name it with\n"
            "--kafka-home DIR",
        )
    cached.parent.mkdir(parents=True, exist_ok=True)
    pom = cached.with_suffix(".pom.xml")
    pom.write_text(project)
    unfinished = cached.with_suffix(f".{os.getpid()}")
    command = ["mvn", "-q", "-B", "-f", str(pom), f"-Dkafka={version}"]
    command += ["dependency:build-classpath", f"-Dmdep.outputFile={unfinished}"]
    announce(f"Maven downloads Apache Kafka {version}. This happens once, and can take minutes.")
    _run_maven(command, version)
    unfinished.rename(cached)
    return cached.read_text().strip()


def newest_metadata_version(class_path: str) -> int:
    """The newest metadata.version of the Kafka on this class path. An unknown release counts as the newest."""
    home = class_path.removesuffix("*")
    jars = os.listdir(home) if home != class_path else class_path.split(os.pathsep)
    release = re.search(r"\bkafka_2\.\d+-(\d+\.\d+)[^/ ]*\.jar", " ".join(jars))
    try:
        return parse_supported_release(release[1] if release else "")
    except ValueError:
        return NEW_CLUSTER_METADATA_VERSION


def _run_maven(command: list[str], version: str) -> None:
    try:
        process = subprocess.run(
            command, capture_output=True, text=True, timeout=_MAVEN_WITHIN_S, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise TimedOut(
            "Maven timed out while it downloaded Apache Kafka.",
            why=f"it took more than {_MAVEN_WITHIN_S:g} s",
            remedy="run the command again: the download continues",
        ) from error
    if process.returncode:
        output = [line for line in (process.stdout + process.stderr).splitlines() if line.strip()]
        raise Refused(
            f"Maven could not download Apache Kafka {version}.",
            why="its output:\n" + "\n".join(output[:8]),
            remedy="give a release that exists, such as 4.4.0 or 3.9.2, and check Maven's settings (~/.m2)",
        )


def _cache() -> pathlib.Path:
    base = os.environ.get("XDG_CACHE_HOME")
    return (pathlib.Path(base) if base else pathlib.Path.home() / ".cache") / _CACHE
