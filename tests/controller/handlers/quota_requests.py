"""Builds requests that alter quotas, and runs them on a cluster's state."""

from quorate.controller.handlers.quotas import alter_client_quotas
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from tests.controller.cluster_state import ClusterState


def entity(**parts: str | None) -> tuple[EntityData, ...]:
    return tuple(
        EntityData(entity_type=kind.replace("_", "-"), entity_name=name) for kind, name in parts.items()
    )


def entry(who: tuple[EntityData, ...], **quotas: float | None) -> AlteredEntry:
    return AlteredEntry(
        entity=who,
        ops=tuple(
            OpData(key=key, remove=True) if value is None else OpData(key=key, value=value)
            for key, value in quotas.items()
        ),
    )


def alter(cluster: ClusterState, *entries: AlteredEntry, validate_only: bool = False) -> list[ErrorCode]:
    request = AlterClientQuotasRequest(entries=entries, validate_only=validate_only)
    results = cluster.run(alter_client_quotas, request).entries
    assert [result.entity for result in results] == [one.entity for one in entries]
    assert all((r.error_message is None) == (r.error_code is ErrorCode.none) for r in results)
    return [result.error_code for result in results]
