"""Locating Kafka's classes, and the errors if that fails. A script stands in for Maven."""

import os
import pathlib
import stat

import pytest

from quorate.local import kafka_distribution
from quorate.metadata.command_errors import Refused


@pytest.fixture
def path(tmp_path, monkeypatch):
    """An empty search path, and an empty cache."""
    programs = tmp_path / "bin"
    programs.mkdir()
    monkeypatch.setenv("PATH", str(programs))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    return programs


def program(path: pathlib.Path, text: str) -> pathlib.Path:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return path


def test_missing_java_is_reported_with_a_remedy(path):
    with pytest.raises(Refused) as caught:
        kafka_distribution.java()
    assert "need Java, and it was not found" in caught.value.text()
    assert "install a JRE of version 17" in caught.value.text()
    assert "quorate dev" in caught.value.text()


def test_java_home_takes_precedence_over_path(path, tmp_path, monkeypatch):
    on_path = program(path / "java", "exit 0")
    assert kafka_distribution.java() == str(on_path)
    (tmp_path / "jdk" / "bin").mkdir(parents=True)
    named = program(tmp_path / "jdk" / "bin" / "java", "exit 0")
    monkeypatch.setenv("JAVA_HOME", str(tmp_path / "jdk"))
    assert kafka_distribution.java() == str(named)
    monkeypatch.setenv("JAVA_HOME", str(tmp_path / "gone"))
    assert kafka_distribution.java() == str(on_path)


def test_from_home_returns_the_class_path_of_a_distribution_only(tmp_path):
    with pytest.raises(Refused, match="not a distribution of Apache Kafka"):
        kafka_distribution.from_home(tmp_path)
    (tmp_path / "libs").mkdir()
    (tmp_path / "libs" / "kafka_2.13-4.3.1.jar").touch()
    assert kafka_distribution.from_home(tmp_path) == str(tmp_path / "libs" / "*")


def test_missing_maven_suggests_kafka_home(path):
    with pytest.raises(Refused) as caught:
        kafka_distribution.from_maven("4.3.1")
    assert "--kafka-home DIR" in caught.value.text()


def test_the_class_path_from_maven_is_cached_while_its_files_exist(path, tmp_path):
    jar = tmp_path / "kafka.jar"
    jar.touch()
    said = tmp_path / "asked"
    program(
        path / "mvn",
        f'echo "$*" >> {said}\nfor word; do case "$word" in -Dmdep.outputFile=*) '
        f'echo {jar} > "${{word#*=}}";; esac; done',
    )
    announced = []
    assert kafka_distribution.from_maven("4.3.1", announced.append) == str(jar)
    assert kafka_distribution.from_maven("4.3.1", announced.append) == str(jar)
    (sentence,) = announced
    assert sentence.startswith("Maven downloads Apache Kafka 4.3.1")
    (asked,) = said.read_text().splitlines()
    assert "-Dkafka=4.3.1" in asked
    assert "http" not in asked  # the user's settings name the repository

    jar.unlink()  # the local repository was cleaned, so Maven runs again
    jar2 = tmp_path / "kafka.jar"
    assert kafka_distribution.from_maven("4.3.1") == str(jar2)
    assert len(said.read_text().splitlines()) == 2


def test_a_maven_failure_is_reported_with_its_output(path):
    program(path / "mvn", 'echo "[ERROR] no such release"; exit 1')
    with pytest.raises(Refused) as caught:
        kafka_distribution.from_maven("99")
    assert "could not download Apache Kafka 99" in caught.value.text()
    assert "no such release" in caught.value.text()
    assert not any(name.endswith(".classpath") for name in os.listdir(kafka_distribution._cache()))
