"""Finds stored configs and quotas that brokers cannot parse (pure).

They come from earlier releases, imports and migrations. Replay never validates, so that such a log still opens.
"""

from collections.abc import Iterator
from typing import Final

from quorate.controller.findings import HealthProblem
from quorate.controller.wording import MAX_LISTED, one_line
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.java_values import is_address
from quorate.metadata.configs.releases import (
    KAFKA_4,
    KafkaRelease,
)
from quorate.metadata.configs.validation import is_invalid_alone
from quorate.metadata.image.configs import CLUSTER, TOPIC, ConfigsImage, Resource
from quorate.metadata.image.guardrails import PREFIX
from quorate.metadata.image.settings import QuotasImage
from quorate.metadata.memo import Memo, small_entry

_HARM: Final = "Kafka brokers may fail to apply it, and other settings with it."


class InvalidValues:
    """Scans stored configs and quotas for invalid values. `findings` has the results of the last complete scan."""

    def __init__(self, release: KafkaRelease = KAFKA_4) -> None:
        self.release = release
        self.findings: list[HealthProblem] = []
        self._configs = ConfigsImage.EMPTY
        self._invalid: set[Resource] = set()

    def scan(self, configs: ConfigsImage, quotas: QuotasImage) -> Iterator[None]:
        """Scans incrementally, parsing at most one value per step. Configs that were valid in the last scan are
        skipped.
        """
        first: list[HealthProblem] = []
        count = 0
        for steps in (self._in_configs(configs), _in_quotas(quotas)):
            for finding in steps:
                if finding is not None:
                    count += 1
                    first = sorted([*first, finding], key=lambda candidate: candidate.text)[:MAX_LISTED]
                yield
        if count > MAX_LISTED:
            first.append(HealthProblem("values", f"{count - MAX_LISTED} more stored values are invalid."))
        self.findings = first

    def _in_configs(self, configs: ConfigsImage) -> Iterator[HealthProblem | None]:
        invalid = set()
        verdicts = Memo[tuple[int, str, str, str], bool](
            lambda case: is_invalid_alone(*case, self.release), small_entry
        )
        for resource, values in configs.unordered():
            yield None
            if values is self._configs.of(*resource) and resource not in self._invalid:
                continue
            kind, name = resource
            for key, text in values.items():
                case = (kind, "" if kind == TOPIC else name, key, text)  # many topics have equal values
                is_new = case not in verdicts
                is_ignored = key.startswith(PREFIX) and (
                    resource != CLUSTER or key in configs.guardrails.ignored
                )
                if verdicts[case] or is_ignored:
                    invalid.add(resource)
                    yield _of_config(resource, key)
                elif is_new:
                    yield None
        self._configs, self._invalid = configs, invalid


def _of_config(resource: Resource, key: str) -> HealthProblem:
    """Returns the finding for an invalid config.

    It omits the error, which quotes the value: a user who may see the status may not be allowed to read configs.
    """
    kind = ResourceType(resource[0]).name.lower().replace("_", " ")
    subject = f"{one_line(key)} of {kind} '{one_line(resource[1]) or '<default>'}'"
    harm = "This guardrail is ignored." if key.startswith(PREFIX) else _HARM
    return HealthProblem(
        subject,
        f"The stored {subject} is invalid. {harm} "
        "Correct or delete it; an attempt to set the same value shows why.",
    )


def _in_quotas(quotas: QuotasImage) -> Iterator[HealthProblem | None]:
    for entity in quotas.unordered():
        address = dict(entity).get("ip") or ""
        if "%" in address and not is_address(address):  # a host name from Kafka's controller may be right
            subject = f"quota of ip '{one_line(address)}'"
            yield HealthProblem(
                subject, f"The stored {subject} has a zone. {_HARM} Delete it, and set it without the zone."
            )
        else:
            yield None
