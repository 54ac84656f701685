"""Starts JVMs cheaply. Loading classes is much of a short run, so they share a cached archive of classes."""

import contextlib
import functools
import hashlib
import os
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Final

import trio

from quorate.local.kafka_distribution import from_maven, java
from quorate.local.kafka_process import java_command
from quorate.local.migrating_kafka import Release
from tests.e2e.java import artifacts

FLAGS: Final = (*artifacts.QUICK_START, "-Xmx256m", "-Xss512k")
_FLAGS: Final = (*FLAGS, "-Xms256m", "-XX:-UsePerfData", "-XX:MetaspaceSize=128m", "-Xlog:disable")
JAVA_17: Final = "java17"
_CLASS_LIST: Final = "loaded-classes.txt"


@functools.cache
def release(version: str) -> Release:
    """Returns the JAR files of a release of Kafka. The first call may download them."""
    if version not in (*artifacts.VERSIONS, artifacts.ON_ZOOKEEPER):
        return Release(version, from_maven(version))
    jars = artifacts.class_path(version).split(os.pathsep)
    # With that binding a server would log nothing.
    return Release(version, os.pathsep.join(jar for jar in jars if "slf4j-log4j12" not in jar))


class _OnJava17(Release):
    def command(self, *args: str | pathlib.Path) -> list[str]:
        return [JAVA_17, *super().command(*args)[1:]]


def release_with_sasl(version: str) -> Release:
    """Like `release`, for brokers that log in to each other. Before 3.9.1 they cannot do that on Java 25."""
    kafka = release(version)
    if tuple(map(int, version.split("."))) >= (3, 9, 1):
        return kafka
    if shutil.which(JAVA_17) is None:
        raise RuntimeError(f"Kafka {version} with SASL needs Java 17: link its `java` into PATH as {JAVA_17}")
    return _OnJava17(version, kafka.class_path)


def _cached(name: str, made_from: str) -> pathlib.Path:
    return artifacts.cache() / f"{name}-{hashlib.sha256(made_from.encode()).hexdigest()[:12]}"


def _archive(version: str) -> pathlib.Path:
    """A JVM ignores an archive that is missing, or that another JDK made."""
    return _cached(f"shared-classes-{version}", os.path.realpath(java()) + release(version).class_path)


def archive_flags(version: str) -> list[str]:
    """Returns the options with which any JVM on this release's classes uses the archive, if there is one."""
    archive = _archive(version)
    return ["-Xlog:disable", f"-XX:SharedArchiveFile={archive}"] if archive.exists() else []


def listing_flags(version: str, directory: pathlib.Path) -> list[str]:
    """While there is no archive, a node lists its classes in its directory for `share_classes`."""
    return [] if _archive(version).exists() else [f"-XX:DumpLoadedClassList={directory / _CLASS_LIST}"]


async def share_classes(version: str, directory: pathlib.Path) -> None:
    """Makes the archive from the list of a broker that has ended. A failure only costs time."""
    archive = _archive(version)
    if archive.exists():
        return
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        unfinished = pathlib.Path(scratch, archive.name)
        files = (f"-XX:SharedClassListFile={directory / _CLASS_LIST}", f"-XX:SharedArchiveFile={unfinished}")
        command = java_command(java(), release(version).class_path, ["-Xshare:dump", *files])
        done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
        if done.returncode == 0:
            os.replace(unfinished, archive)


def program(source: pathlib.Path, version: str, flags: Sequence[str]) -> list[str]:
    """Returns the command of a Java program on a release's classes. The first call compiles it."""
    jars = release(version).class_path
    class_path = f"{jars}{os.pathsep}{compiled(source, jars)}"
    return [*java_command(java(), class_path, [*_FLAGS, *archive_flags(version), *flags]), source.stem]


def compiled(source: pathlib.Path, jars: str) -> pathlib.Path:
    """Returns the cached directory with a Java program's classes."""
    classes = _cached(f"classes-of-{source.stem}", source.read_text() + jars)
    if not classes.exists():
        classes.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=classes.parent) as scratch:
            unfinished = pathlib.Path(scratch, "classes")
            options = ("-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, "-d", unfinished)
            subprocess.run(["javac", *options, source], check=True, timeout=600)
            with contextlib.suppress(OSError):  # another worker was faster
                unfinished.rename(classes)
    return classes
