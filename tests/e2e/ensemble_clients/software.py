"""Other projects' software: fetched or built once, in the tests' cache. Nothing is installed in the system.

    python -m tests.e2e.ensemble_clients.software     prepares what the gate needs; it imports only the standard library

Each function that is named for a library returns the command of a program in `programs/`.
"""

import fcntl
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Sequence
from typing import Final

from tests.e2e.java.artifacts import QUICK_START, cache, class_path

PROGRAMS: Final = pathlib.Path(__file__).with_name("programs")

JAVA_SYSTEMS: Final = {
    "Bookies": ("org.apache.bookkeeper:bookkeeper-server:4.17.2", "org.slf4j:slf4j-simple:2.0.20"),
    "Flink": (
        "org.apache.flink:flink-clients:1.20.3",
        "org.apache.flink:flink-streaming-java:1.20.3",
        "org.slf4j:slf4j-simple:1.7.36",
    ),
    "Hadoop": ("org.apache.hadoop:hadoop-common:3.4.3",),
    "HBase": (
        "org.apache.hbase:hbase-server:2.6.4-hadoop3",
        "org.apache.hadoop:hadoop-common:3.4.3",  # HBase's own choice cannot find its user on Java 25
        "org.apache.hadoop:hadoop-auth:3.4.3",
        "org.slf4j:slf4j-simple:1.7.36",
    ),
    "Helix": ("org.apache.helix:helix-core:1.4.3",),
    "Pulsar": ("org.apache.pulsar:pulsar-metadata:4.0.7", "org.slf4j:slf4j-simple:2.0.20"),
    "SolrNodes": ("org.apache.solr:solr-test-framework:9.10.1",),
}
"""The archives that each program in `programs/java` needs."""

_OPENED: Final = (
    *("java.io", "java.lang", "java.lang.reflect", "java.net", "java.nio", "java.util"),
    *("java.util.concurrent", "jdk.internal.misc", "sun.nio.ch"),
)
"""The start scripts of these systems open such packages too."""
_TRIES: Final = 3
_WITHIN_S: Final = 1200.0


def go() -> list[str]:
    folder = _build_copy("go", "go", "build", "-buildvcs=false", "-o", "client", ".", CGO_ENABLED="0")
    return [str(folder / "client")]


def node() -> list[str]:
    folder = _build_copy(
        "node", "npm", "install", "--engine-strict", "--ignore-scripts", "--no-audit", "--no-fund"
    )
    return ["node", str(folder / "client.js")]


def rust(crate: str) -> list[str]:
    """`crate`: zookeeper or zookeeper_client."""
    folder = _build_copy("rust", "cargo", "build", "--quiet", "--target-dir", "target")
    return [str(folder / "target" / "debug" / f"with_{crate}")]


def c() -> list[str]:
    root = debian("libzookeeper-mt-dev")
    options = ["-DTHREADED", f"-I{root}/usr/include", *(f"-L{one}" for one in _libraries(root))]
    folder = _build_copy("c", "gcc", "-std=gnu23", *options, "-o", "client", "client.c", "-lzookeeper_mt")
    return unpacked(root, folder / "client")


def aiozk() -> list[str]:
    return python("aiozk_client.py", "aiozk==0.32.0")


def python(program: str, *requirements: str) -> list[str]:
    packages = python_packages(*requirements)
    return ["env", f"PYTHONPATH={packages}", sys.executable, str(PROGRAMS / "python" / program)]


def python_packages(*requirements: str, interpreter: str = sys.executable) -> pathlib.Path:
    """A folder for that interpreter's PYTHONPATH. `requirements`: arguments of `pip install`."""
    version = subprocess.run([interpreter, "-V"], capture_output=True, text=True, check=True).stdout
    pip = [sys.executable, "-m", "pip", "--python", interpreter, "install", "--quiet", "--target", "."]
    return _once("python", [version, *requirements], lambda folder: _run([*pip, *requirements], folder))


def java(main: str, *options: str) -> list[str]:
    """`main`: a key of JAVA_SYSTEMS. `options`: for the JVM."""
    pom = _pom(JAVA_SYSTEMS[main])
    lists = _once("maven", [pom], lambda folder: (folder / "pom.xml").write_text(pom))
    archives = class_path(main, lists / "pom.xml")
    sources = [PROGRAMS / "java" / f"{name}.java" for name in (main, "Scenario")]
    javac = ["javac", *(f"-J{one}" for one in QUICK_START), "-proc:none", "-cp", archives, "-d", "."]
    classes = _once(
        "java",
        [pom, *(one.read_text() for one in sources)],
        lambda folder: _run([*javac, *map(str, sources)], folder),
    )
    own = [*QUICK_START, "-Xmx512m", "-Djava.net.preferIPv4Stack=true"]
    own += [f"--add-opens=java.base/{one}=ALL-UNNAMED" for one in _OPENED]
    return ["java", *own, *options, "-cp", f"{classes}{os.pathsep}{archives}", main]


def debian(package: str) -> pathlib.Path:
    """The files of the system's release of a package, and of the packages that it needs and the system lacks."""

    def unpack(folder: pathlib.Path) -> None:
        plan = _run(["apt-get", "--simulate", "--no-install-recommends", "install", package], folder)
        _run(["apt-get", "download", *{package, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}], folder)
        for archive in list(folder.glob("*.deb")):
            _run(["dpkg-deb", "--extract", archive.name, "."], folder)
            archive.unlink()

    return _once("debian", [package], unpack)


def unpacked(root: pathlib.Path, program: pathlib.Path) -> list[str]:
    """The command of a program that needs the shared libraries in a folder from `debian`."""
    return ["env", f"LD_LIBRARY_PATH={os.pathsep.join(map(str, _libraries(root)))}", str(program)]


def _libraries(root: pathlib.Path) -> list[pathlib.Path]:
    own = sysconfig.get_config_var("MULTIARCH")
    return [root / "usr/lib" / own, root / "usr/lib" / own / "clickhouse", root / "lib" / own]


def _pom(coordinates: Sequence[str]) -> str:
    def element(coordinate: str) -> str:
        return "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format(
            *coordinate.split(":")
        )

    dependencies = "".join(f"<dependency>{element(one)}</dependency>" for one in coordinates)
    return (
        f"<project><modelVersion>4.0.0</modelVersion>{element('quorate.tests:system:1')}"
        f"<dependencies>{dependencies}</dependencies></project>"
    )


def _build_copy(name: str, *command: str, **environment: str) -> pathlib.Path:
    """Runs the command in a copy of `programs/NAME`."""

    def build(folder: pathlib.Path) -> None:
        shutil.copytree(PROGRAMS / name, folder, dirs_exist_ok=True)
        _run(command, folder, **environment)

    sources = [path.read_text() for path in sorted((PROGRAMS / name).rglob("*")) if path.is_file()]
    return _once(name, [*command, *sources], build)


def _once(kind: str, inputs: Sequence[str], fill: Callable[[pathlib.Path], object]) -> pathlib.Path:
    """The folder for these inputs. One process fills it while the others wait; it appears when it is complete."""
    digest = hashlib.sha256("\0".join(inputs).encode()).hexdigest()[:12]
    folder = cache().absolute() / f"{kind}-{digest}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            unfinished = folder.with_suffix(".unfinished")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            fill(unfinished)
            unfinished.rename(folder)
    return folder


def _run(command: Sequence[str], folder: pathlib.Path, **environment: str) -> str:
    """Returns the output. A failure is retried, because most of these commands download."""
    for _ in range(_TRIES):
        done = subprocess.run(
            command,
            cwd=folder,
            env={**os.environ, **environment},
            capture_output=True,
            text=True,
            timeout=_WITHIN_S,
            check=False,
        )
        if done.returncode == 0:
            return done.stdout
    raise RuntimeError(f"{command[0]} ended with {done.returncode} in {folder}:\n{done.stdout}{done.stderr}")


if __name__ == "__main__":
    go()
    node()
