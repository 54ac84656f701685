"""The verdicts of Kafka's classes and of the controller's handlers on the same values."""

import base64
import os
import pathlib
import subprocess
from collections.abc import Sequence
from typing import NamedTuple

from quorate.controller.handlers.quotas import alter_client_quotas
from quorate.metadata.configs import validation
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.java_syntax import check_pattern
from quorate.metadata.errors import RequestRejected
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from tests.controller.cluster_state import ClusterState
from tests.e2e.java.artifacts import QUICK_START, class_path
from tests.kafka_says.listed import RELEASES
from tests.kafka_says.values import Case


class Verdict(NamedTuple):
    error: str | None = None
    warning: str | None = None


def of_kafka(
    cases: Sequence[Case], release: str = RELEASES[0], program: str = "Verdicts.java"
) -> list[str | None]:
    """The error for each case. With an empty hosts file, the JVM looks up no names."""
    command = ["java", *QUICK_START, f"-Djdk.net.hosts.file={os.devnull}", "-cp", class_path(release)]
    command.append(str(pathlib.Path(__file__).with_name(program)))
    rows = ((case.kind, case.name, *(word for pair in case.values for word in pair)) for case in cases)
    lines = b"\n".join(b" ".join(base64.b64encode(word.encode()) for word in row) for row in rows)
    done = subprocess.run(command, input=lines, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr[-3000:].decode(errors="replace")
    return [None if line == "ok" else line for line in done.stdout.decode().splitlines()]


def of_quorate(case: Case, cluster: ClusterState) -> Verdict:
    if case.kind == "QUOTA":
        return _of_quota(case, cluster)
    if case.kind == "PATTERN":
        try:
            return Verdict(warning=check_pattern(case.name))
        except ValueError as error:
            return Verdict(str(error))
    values, release = dict(case.values), cluster.image.cluster.kafka_release
    try:
        match case.kind:
            case "TOPIC":
                validation.validate_topic_configs(values, remote_storage_system=True, release=release)
            case "BROKER":
                validation.validate_broker_configs(values, per_broker=bool(case.name), release=release)
            case "GROUP":
                validation.validate_group_configs(values)
            case _:
                return Verdict(warning=validation.validate_client_metrics_configs(values))
    except RequestRejected as rejection:
        return Verdict(rejection.message)
    return Verdict(
        warning=validation.unchecked_part(
            ResourceType[case.kind], *case.values[0], static={}, release=release
        )
    )


def _of_quota(case: Case, cluster: ClusterState) -> Verdict:
    parts = (part.partition("=") for part in case.name.split("\n"))
    entry = AlteredEntry(
        entity=tuple(
            EntityData(entity_type=kind, entity_name=name if is_named else None)
            for kind, is_named, name in parts
        ),
        ops=tuple(OpData(key=key, value=float(text), remove=False) for key, text in case.values),
    )
    request = AlterClientQuotasRequest(entries=(entry,), validate_only=True)
    (result,) = alter_client_quotas(cluster.context(), request).response.entries
    return Verdict(result.error_message if result.error_code else None)
