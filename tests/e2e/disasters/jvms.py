"""Starts JVMs cheaply. Loading classes is much of a short run, so they share a cached archive of classes."""

import hashlib
import os
import pathlib
import subprocess
import tempfile
from typing import Final

import trio

from quorate.admin.clusters.kafka_distribution import java
from quorate.admin.clusters.kafka_process import java_command
from tests.e2e.java import artifacts
from tests.e2e.kafka.cluster import FLAGS
from tests.e2e.offline.site import release

_CLIENTS: Final = "4.4.0"
_SOURCE: Final = pathlib.Path(__file__).with_name("Witness.java")
_FLAGS: Final = (*FLAGS, "-Xms256m", "-XX:-UsePerfData", "-XX:MetaspaceSize=128m", "-Xlog:disable")
_CLASS_LIST: Final = "loaded-classes.txt"


def _cached(name: str, made_from: str) -> pathlib.Path:
    return artifacts.cache() / f"{name}-{hashlib.sha256(made_from.encode()).hexdigest()[:12]}"


def _archive(version: str) -> pathlib.Path:
    """A JVM ignores an archive that is missing, or that another JDK made."""
    return _cached(f"shared-classes-{version}", os.path.realpath(java()) + release(version).class_path)


def archive_flags(version: str) -> list[str]:
    """Returns the options with which any JVM on this release's classes uses the archive, if there is one."""
    return ["-Xlog:disable", f"-XX:SharedArchiveFile={_archive(version)}"]


def broker_flags(version: str, directory: pathlib.Path) -> list[str]:
    """While there is no archive, a broker lists its classes in its directory for `share_classes`."""
    if _archive(version).exists():
        return [*_FLAGS, f"-XX:SharedArchiveFile={_archive(version)}"]
    return [*_FLAGS, f"-XX:DumpLoadedClassList={directory / _CLASS_LIST}"]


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


def witness_command() -> list[str]:
    """The command of Witness.java without its argument. The first call compiles it."""
    jars = release(_CLIENTS).class_path
    classes = _cached("witness", _SOURCE.read_text() + jars)
    if not (classes / "Witness.class").exists():
        options = ("-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, "-d", classes)
        subprocess.run(["javac", *options, _SOURCE], check=True, timeout=600)
    flags = (f"-XX:SharedArchiveFile={_archive(_CLIENTS)}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    return [*java_command(java(), f"{jars}{os.pathsep}{classes}", [*_FLAGS, *flags]), "Witness"]
