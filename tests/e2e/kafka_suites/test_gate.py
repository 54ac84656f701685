"""The shortest part of Kafka's own tests. It takes minutes, so only `tests.full` runs it."""

import pathlib

import pytest

from tests.e2e.conftest import needs, skip
from tests.e2e.junit.worker import CannotRunError, namespace
from tests.e2e.kafka_suites.__main__ import main

pytestmark = [pytest.mark.e2e, pytest.mark.full]


def test_kafkas_own_tests_pass_on_our_controllers(tmp_path: pathlib.Path) -> None:
    needs("javac")
    needs("mvn")
    try:
        namespace()
    except CannotRunError as error:
        skip(str(error))

    # Kafka's tests have fixed timeouts, which a loaded machine can exceed. A wrong decision fails every try.
    assert main(["gate", "--replay", "--workers", "1", "--tries", "3", "--directory", str(tmp_path)]) == 0
