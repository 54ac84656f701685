"""Reads the ACLs and the nodes' settings that an access check needs."""

from collections.abc import Collection, Mapping
from typing import Any, Final

import attrs

from quorate.admin.client.acls import describe_acls
from quorate.admin.client.broker_kinds import stores_messages
from quorate.admin.client.configs import described, node_configs_request
from quorate.admin.client.guardrails import REQUEST_ERRORS
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names
from quorate.cluster.log_leader import find_leader
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.records.features import ACL_NETWORKS_SINCE, METADATA_VERSION
from quorate.network.addresses import Address
from quorate.network.failures import Failure
from quorate.procedures.access.verdicts import AccessCheck, HostMatching, Nodes, Right, Settings
from quorate.server.access.authorizer import STANDARD_AUTHORIZER, parse_super_users

_CLASS: Final = "authorizer.class.name"
_SUPER_USERS: Final = "super.users"
_ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"


async def read_check(
    session: Session, principal: str, host: str | None, rights: Collection[Right]
) -> AccessCheck:
    """Reads what decides these rights. It warns of settings that it cannot read, and fails if it cannot read ACLs."""
    await session.cluster_id()  # a cluster that does not respond costs only one timeout
    reader = _SettingsReader(session)
    brokers = await reader.brokers()
    needs_controller = not brokers or any(right.is_forwarded for right in rights)
    nodes = Nodes(brokers, await reader.controller() if needs_controller else {})
    filters = dict.fromkeys(each for right in rights for each in right.acl_filters(principal))
    acls = await _read_acls(session, reader.read, nodes, filters)
    session.reporter.warn(reader.warnings)
    return AccessCheck(principal, host, acls, nodes)


def settings_of(configs: Mapping[str, str | None] | None) -> Settings:
    """Parses a node's configs. Kafka omits a key of the authorizer if it is not set, and else hides its value."""
    if configs is None or _CLASS not in configs:
        return Settings()
    users, allows = configs.get(_SUPER_USERS, ""), configs.get(_ALLOW_EVERYONE, "false")
    try:
        super_users = None if users is None else parse_super_users(users)
    except ValueError:
        super_users = None
    return Settings(
        authorizer=(configs[_CLASS] or "").strip(),
        super_users=super_users,
        allow_if_no_acl=None if allows is None else allows.strip().lower() == "true",
    )


def host_matching_of(versions: ApiVersionsResponse | Failure) -> frozenset[HostMatching]:
    """Infers from a node's APIs and features how it matches hosts. Kafka 4.4.0 and 4.4.1 report the same."""
    if isinstance(versions, Failure):
        return frozenset(HostMatching)
    if not (versions.is_from_kafka_controller or stores_messages(versions)):
        return frozenset({HostMatching.ANY_SPELLING})
    levels = {feature.name: feature.max_version for feature in versions.supported_features}
    if METADATA_VERSION not in levels:
        return frozenset(HostMatching)
    if levels[METADATA_VERSION] < ACL_NETWORKS_SINCE:
        return frozenset({HostMatching.TEXT})
    return frozenset({HostMatching.NETWORKS, HostMatching.ANY_SPELLING})


async def _read_acls(
    session: Session, read: Mapping[Address, Settings], nodes: Nodes, filters: Collection[AclFilter]
) -> list[Acl]:
    classes = {node.authorizer for node in (*nodes.brokers.values(), *nodes.controllers.values())}
    if "" not in classes:
        return await describe_acls(session.write, filters)
    # A node without an authorizer lists no ACLs.
    address = next(
        (address for address, node in read.items() if node.authorizer == STANDARD_AUTHORIZER), None
    )
    if address is None:
        return []

    async def send(request: Any) -> Any:
        return await session.client.call_at(address, request, session.timeout_ms)

    return await describe_acls(send, filters)


class _SettingsReader:
    """Asks the nodes for their settings, and keeps the reasons why some did not give them."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.read: dict[Address, Settings] = {}
        self.warnings: list[str] = []

    async def brokers(self) -> dict[int | None, Settings]:
        """Returns the settings of the unfenced brokers. The result is empty only if no broker is registered."""
        reader = ClusterReader(self._session)
        try:
            addresses = await reader.unfenced_addresses()
            if addresses:
                return await self._ask("broker", addresses)
            listed = await reader.brokers()
        except REQUEST_ERRORS as error:
            return self._not_found(f"could not list the brokers: {error}")
        if listed.is_complete and not listed.by_id:
            return {}
        return self._not_found("no broker is unfenced, so the brokers' settings are unknown")

    async def controller(self) -> dict[int | None, Settings]:
        """Returns the settings of the active controller, which alone authorizes forwarded requests."""
        try:
            leader = await find_leader(self._session)
        except REQUEST_ERRORS as error:
            return self._not_found(f"could not reach the active controller: {error}")
        return await self._ask("controller", {leader.node_id: leader.address})

    def _not_found(self, warning: str) -> dict[int | None, Settings]:
        self.warnings.append(warning)
        return {None: Settings()}

    async def _ask(self, role: str, addresses: Mapping[int, Address]) -> dict[int | None, Settings]:
        responses = await self._session.call_each(
            addresses, lambda id: node_configs_request(id, _CLASS, _SUPER_USERS, _ALLOW_EVERYONE)
        )
        settings = {id: settings_of(described(responses[id])) for id in sorted(responses)}
        guarded = {id: addresses[id] for id, node in settings.items() if node.authorizer}
        for id, versions in (await self._session.call_each(guarded, lambda _: API_VERSIONS)).items():
            settings[id] = attrs.evolve(settings[id], host_matching=host_matching_of(versions))
        self.read |= {addresses[id]: node for id, node in settings.items()}
        unread = [id for id, node in settings.items() if node.authorizer is None]
        if failed := [id for id in unread if isinstance(responses[id], Failure)]:
            failure = responses[failed[0]]
            assert isinstance(failure, Failure)
            self.warnings.append(
                f"could not ask {node_names(role, failed)} for the settings: {failure.text}. "
                f"If {role}s need other credentials, add --{role}-command-config"
            )
        if refused := [id for id in unread if id not in failed]:
            self.warnings.append(
                f"{node_names(role, refused)} did not give the settings. That needs DescribeConfigs on the cluster"
            )
        return dict(settings.items())
