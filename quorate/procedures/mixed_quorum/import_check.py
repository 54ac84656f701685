"""Compares a controller's configuration with those of the stopped Kafka controllers whose log it imports."""

from collections.abc import Collection, Sequence
from typing import Final

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import AUTHORIZER, file_texts, with_dynamic
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity, worst_first
from quorate.controller.mixed.settings_check import Handover, settings_findings, unless_accepted
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.mixed_quorum.kafka_files import KafkaFile
from quorate.procedures.mixed_quorum.spellings import spelling_findings
from quorate.procedures.mixed_quorum.stores import settings_with_stores, unread_stores

_WITHOUT_FILES: Final = Incompatibility(
    "not-asked",
    VoterSeverity.UNKNOWN,
    "The settings of the Kafka controllers were not checked.",
    why="their authorizer, credentials and topic defaults are in their configuration files, and not in the log",
    remedy="give those files with --kafka-config",
)
_UNENFORCED_ACLS: Final = Incompatibility(
    "authorizer",
    VoterSeverity.NO_VOTE,
    f"The log has ACLs, and {AUTHORIZER} is not set.",
    why="every client could change all metadata",
    remedy="set it, and super.users, as on the Kafka controllers",
)


def check_import(
    config: ControllerConfig, files: Sequence[KafkaFile], image: MetadataImage, accepted: Collection[str]
) -> list[Incompatibility]:
    """Compares the configurations, and returns the findings that do not block the import. `image` has the dynamic
    configs.

    Raises:
        Refused: a difference blocks.
    """
    kafka_settings, texts = [], {}
    for file in files:
        of_cluster, of_node = (dict(image.configs.of(BROKER, name)) for name in ("", str(file.node_id)))
        texts[file.node_id] = with_dynamic(file.texts, of_cluster=of_cluster, of_node=of_node)
        kafka_settings.append(settings_with_stores(file.node_id, texts[file.node_id], is_kafka=True))
    findings = [_WITHOUT_FILES]
    if files:
        own = settings_with_stores(config.node_id, file_texts(config), is_kafka=False)
        findings = worst_first(settings_findings(own, kafka_settings, Handover.IMPORT, accepted))
        findings += unread_stores(config, texts)
    if image.acls.by_id and not config.has_authorizer:
        findings.append(unless_accepted(_UNENFORCED_ACLS, AUTHORIZER, accepted, Handover.IMPORT))
    blocking = [finding for finding in findings if finding.severity.forbids(voting=True)]
    if blocking:
        raise Refused(
            f"Controller {config.node_id} would not protect the cluster as Kafka's did; nothing was imported.",
            where=config.source.raw.file,
            why="\n".join(f"{finding.what} Reason: {finding.why}." for finding in blocking),
            remedy="\n".join(dict.fromkeys(finding.remedy for finding in blocking)),
        )
    return [*findings, *spelling_findings(image)]
