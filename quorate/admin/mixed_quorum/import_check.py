"""Compares a controller's configuration with those of the stopped Kafka controllers whose log it imports."""

from collections.abc import Collection, Sequence
from typing import Final

from quorate.admin.errors import Refused
from quorate.admin.mixed_quorum.kafka_files import KafkaFile
from quorate.admin.mixed_quorum.spellings import spelling_findings
from quorate.admin.mixed_quorum.stores import settings_with_stores
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import file_texts, with_dynamic
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity, worst_first
from quorate.controller.mixed.settings_check import Handover, settings_findings
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage

_WITHOUT_FILES: Final = Incompatibility(
    "not-asked",
    VoterSeverity.UNKNOWN,
    "The settings of the Kafka controllers were not checked.",
    why="their authorizer, credentials and topic defaults are in their configuration files, and not in the log",
    remedy="give those files with --kafka-config",
)


def check_import(
    config: ControllerConfig, files: Sequence[KafkaFile], image: MetadataImage, accepted: Collection[str]
) -> list[Incompatibility]:
    """Compares the configurations, and returns the findings that do not block the import. `image` has the dynamic
    configs.

    Raises:
        Refused: a difference blocks.
    """
    if not files:
        return [_WITHOUT_FILES, *spelling_findings(image)]
    kafka_settings = []
    for file in files:
        of_cluster, of_node = (dict(image.configs.of(BROKER, name)) for name in ("", str(file.node_id)))
        texts = with_dynamic(file.texts, of_cluster=of_cluster, of_node=of_node)
        kafka_settings.append(settings_with_stores(file.node_id, texts, is_kafka=True))
    own = settings_with_stores(config.node_id, file_texts(config), is_kafka=False)
    findings = worst_first(settings_findings(own, kafka_settings, Handover.IMPORT, accepted))
    blocking = [finding for finding in findings if finding.severity.forbids(voting=True)]
    if blocking:
        raise Refused(
            f"Controller {config.node_id} would not protect the cluster as Kafka's did; nothing was imported.",
            where=config.source.raw.file,
            why="\n".join(f"{finding.what} Reason: {finding.why}." for finding in blocking),
            remedy="\n".join(dict.fromkeys(finding.remedy for finding in blocking)),
        )
    return [*findings, *spelling_findings(image)]
