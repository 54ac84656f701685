"""Runs an Apache Kafka broker as a child process (shell)."""

import os
from collections.abc import Sequence
from typing import Final

from quorate.disks.kafka_disks.kafka_broker_files import KafkaBrokerFiles, ensure_logging
from quorate.local.child_process import ChildProcess
from quorate.metadata.command_errors import Refused

MAIN_CLASS: Final = "kafka.Kafka"
_HEAP: Final = "KAFKA_HEAP_OPTS"
_DEFAULT_HEAP: Final = "-Xmx512m"
_FLAGS: Final = (
    "-XX:+UseSerialGC",
    "-Djava.awt.headless=true",
    # Applies if slf4j-simple writes the log.
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
)
_LAST_LINES: Final = 12
_ERROR_MARKERS: Final = ("ERROR", "FATAL", "Exception")
_NO_SUBJECT: Final = "UnsupportedOperationException: getSubject is"


class KafkaProcess(ChildProcess[KafkaBrokerFiles]):
    """The process of one Kafka broker. Ask the quorum to learn whether the broker is unfenced."""

    stop_within_s = 30.0

    def __init__(
        self, files: KafkaBrokerFiles, *, java: str, class_path: str, flags: Sequence[str] = ()
    ) -> None:
        super().__init__(files)
        # Without these a distribution logs almost nothing: only its scripts find its own logging configuration.
        logging = (
            f"-Dlog4j2.configurationFile={files.log4j_2.absolute().as_uri()}",
            f"-Dlog4j.configuration={files.reload4j.absolute().as_uri()}",
        )
        self._java = java_command(java, class_path, [*logging, *flags])
        self._earlier_lines = 0

    async def start(self) -> None:
        """Starts the process; `last_output` only has the output of this start."""
        if not self.running:
            ensure_logging(self.files)
            self._earlier_lines = len(self.lines())
        await super().start()

    def _command(self) -> list[str]:
        return [*self._java, MAIN_CLASS, str(self.files.config)]

    def check_login(self) -> None:
        """Raises Refused if the broker's Java is too new for its SASL client. It would retry for ever."""
        if any(_NO_SUBJECT in line for line in self.lines()[self._earlier_lines :]):
            raise Refused(
                f"Broker {self.files.id} cannot authenticate with SASL on this Java.",
                where=str(self.files.log),
                why="Kafka before 3.9.1 calls Subject.getSubject, which fails on Java 23 and newer",
                remedy="use Kafka 3.9.1 or newer, or set JAVA_HOME to Java 17 or 21",
            )

    def last_output(self) -> str:
        """Returns the last error messages since the latest start, or else the last lines of output."""
        return errors_or_last_lines(self.lines()[self._earlier_lines :])


def java_command(java: str, class_path: str, flags: Sequence[str]) -> list[str]:
    """Returns the Java command line up to the name of the main class."""
    return [java, *os.environ.get(_HEAP, _DEFAULT_HEAP).split(), *_FLAGS, *flags, "-cp", class_path]


def errors_or_last_lines(lines: Sequence[str]) -> str:
    """The last error messages in a JVM's output, or else its last lines."""
    errors = [line for line in lines if any(marker in line for marker in _ERROR_MARKERS)]
    return "\n".join((errors or lines)[-_LAST_LINES:])
