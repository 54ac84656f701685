"""The classes of ZooKeeper's own tests, what is expected of them, and the JVM that runs them."""

import pathlib
import shutil
import subprocess
from typing import Final

from tests.e2e.java import artifacts
from tests.e2e.junit import verdicts
from tests.e2e.junit.worker import CannotRunError, shim_command

CODE: Final = (
    *(
        f"quorate/{folder}/**/*.py"
        for folder in ("admin", "cli", "disks", "local", "ensemble", "network", "server", "zookeeper")
    ),
    "raft/**/*.py",
    "metadata/**/*.py",
    "tests/e2e/junit/*.java",
    "tests/e2e/zookeeper_suite/shim/**/*.java",
    "tests/e2e/java/zookeeper-suite.xml",
)
"""All that a result depends on: the member's source, the shim, and the list of ZooKeeper's jars."""
_HERE: Final = pathlib.Path(__file__).resolve().parent
_STORE_PASSWORD: Final = "testpass"
_SUPER_DIGEST: Final = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
"""Apache's build gives it to every test."""


def classes() -> list[tuple[str, str]]:
    return verdicts.read_part(_HERE / "classes.txt")


def expectations(*, control: bool = False) -> dict[str, verdicts.Expectation]:
    return verdicts.read_expectations(_HERE / "expectations.toml", control=control)


def java_command(data: pathlib.Path, *, control: bool) -> list[str]:
    """`data`: the folder that `write_stores` has filled."""
    options = [
        *("-Xmx512m", f"-Dtest.data.dir={data}", f"-Dshim.control={control}"),
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
        f"-Dzookeeper.DigestAuthenticationProvider.superDigest={_SUPER_DIGEST}",
    ]
    return shim_command(_HERE / "shim", artifacts.ZOOKEEPER_SUITE, artifacts.ZOOKEEPER_SUITE_POM, options)


def write_stores(data: pathlib.Path) -> None:
    """Writes the stores that the tests of TLS name, because the jar lacks them.

    Like Apache's, they have self-signed RSA keys. They are PKCS12 files, which Java reads under any name.
    """
    folder = data / "ssl"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    new_key = ("-genkeypair", "-keyalg", "RSA", "-dname", "CN=localhost")
    _keytool(folder, "testKeyStore.jks", *new_key)
    _keytool(folder, "testUntrustedKeyStore.jks", *new_key)
    _keytool(folder, "testKeyStore.jks", "-exportcert", "-file", "trusted.der")
    _keytool(folder, "testTrustStore.jks", "-importcert", "-noprompt", "-file", "trusted.der")


def _keytool(folder: pathlib.Path, store: str, *words: str) -> None:
    command = ["keytool", *(f"-J{option}" for option in artifacts.QUICK_START), *words]
    command += ["-keystore", store, "-storetype", "PKCS12", "-storepass", _STORE_PASSWORD]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode != 0:
        raise CannotRunError(f"keytool cannot write {store}: {done.stdout}{done.stderr}")
