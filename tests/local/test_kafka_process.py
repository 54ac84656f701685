"""One of Kafka's own brokers as a process. A script stands in for Java."""

import random

import pytest

from quorate.disks.kafka_disks.kafka_broker_files import KafkaBrokerPlan, lay_out_broker
from quorate.local.kafka_process import KafkaProcess
from quorate.metadata.command_errors import Refused


@pytest.fixture
def files(tmp_path):
    plan = KafkaBrokerPlan(
        id=201,
        port=9292,
        directory=tmp_path / "a directory",
        cluster_id="MkU3OEVBNTcwNTJENDM2Qg",
        controllers="127.0.0.1:9093",
    )
    return lay_out_broker(plan, random.Random(1))


@pytest.fixture
def broker(files, tmp_path):
    """Prints the file `says` and its arguments, and exits."""
    java = tmp_path / "java"
    java.write_text(f'#!/bin/sh\ncat "{tmp_path}/says"\nprintf "%s\\n" "$@"\n')
    java.chmod(0o755)
    (tmp_path / "says").touch()
    return KafkaProcess(files, java=str(java), class_path="libs/*")


async def test_a_kafka_broker_is_configured_to_log_to_the_console(broker, files):
    await broker.start()
    await broker.wait()
    home = files.directory.as_uri()
    assert home.endswith("a%20directory")
    assert f"-Dlog4j2.configurationFile={home}/log4j2.properties" in broker.lines()
    assert f"-Dlog4j.configuration={home}/log4j.properties" in broker.lines()
    assert "appender.console.type=Console" in files.log4j_2.read_text()
    assert "org.apache.log4j.ConsoleAppender" in files.reload4j.read_text()


async def test_start_keeps_an_existing_logging_configuration(broker, files):
    files.log4j_2.write_text("rootLogger.level=DEBUG\n")
    await broker.start()
    await broker.wait()
    assert files.log4j_2.read_text() == "rootLogger.level=DEBUG\n"


async def test_a_java_that_is_too_new_for_the_sasl_client_is_named(broker, tmp_path):
    said = "Caused by: java.lang.UnsupportedOperationException: getSubject is not supported\n"
    (tmp_path / "says").write_text(said)
    await broker.start()
    await broker.wait()
    with pytest.raises(Refused, match="cannot authenticate with SASL on this Java"):
        broker.check_login()

    (tmp_path / "says").write_text("INFO Starting\n")
    await broker.start()
    await broker.wait()
    broker.check_login()


async def test_errors_of_an_earlier_start_are_not_reported_again(broker, tmp_path):
    (tmp_path / "says").write_text("INFO Starting\nERROR The disk is full\n")
    await broker.start()
    await broker.wait()
    assert broker.last_output() == "ERROR The disk is full"

    (tmp_path / "says").write_text("Unrecognized VM option\n")
    await broker.start()
    await broker.wait()
    assert "The disk is full" not in broker.last_output()
    assert "Unrecognized VM option" in broker.lines()
