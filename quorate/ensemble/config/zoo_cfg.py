"""Reads zoo.cfg, `myid` and the files that they name into a `MemberConfig` (shell).

The file of an Apache server should work as it is. But no key may silently lack its effect: every key is used,
ignored with a warning, or refused with its line. Keys that only Quorate has begin with `quorate.`.
"""

import contextlib
import itertools
import pathlib
import re
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.ensemble.config import admin_keys, client_keys, member_keys, peer_sasl_keys, tls_keys
from quorate.ensemble.config.key_reader import KeyReader, NumberKey
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.values import MAX_INT, parse_host, parse_switch
from quorate.network.addresses import Address, is_wildcard
from quorate.network.security.file_names import parse_path
from quorate.server.config.settings import InvalidSettings, SettingProblem
from quorate.zookeeper.sessions import TICK_MS

OWN_KEYS: Final = {
    "quorate.election.timeout.ms": NumberKey("election_timeout_ms", lowest=10, highest=600_000),
    "quorate.fetch.timeout.ms": NumberKey("fetch_timeout_ms", lowest=20, highest=600_000),
    "quorate.snapshot.after.bytes": NumberKey("snapshot_after_bytes", lowest=1024),
    "quorate.retention.bytes": NumberKey("retention_bytes", lowest=0),
    "quorate.segment.bytes": NumberKey("segment_bytes", lowest=1024, highest=MAX_INT),
    "quorate.free.space.floor.bytes": NumberKey("free_space_floor_bytes", lowest=0),
}
"""The keys that set a field of `MemberConfig` for Raft and its log."""
_OWN_FILE: Final = re.compile(r"meta\.properties|(snapshot|journal)\.[0-9a-f]{16}")
"""A file with such a name shows that a directory has the data of this release, or of release 0.1.0."""


def read_zoo_cfg(
    path: pathlib.Path, overrides: Mapping[str, str] | None = None
) -> tuple[MemberConfig, list[SettingProblem]]:
    """Returns the member's configuration, and the warnings about it.

    `overrides` are the keys from the command line. Relative paths begin at the working directory, as in Apache's
    server.

    Raises:
        InvalidSettings: with all problems.
        TlsConfigError: a keystore or a truststore is unusable.
    """
    keys = KeyReader(path, overrides or {})
    data_dir = keys.read("dataDir", parse_path, None)
    if not keys.is_given("dataDir"):
        keys.problem("dataDir", "It is missing. It must be the directory that has the file myid.")
    servers, client_addresses = member_keys.read_servers(keys)
    member_id = member_keys.read_member_id(keys, data_dir, servers)
    if member_keys.is_single_server(keys, servers):
        servers = {}
    tick_ms = keys.read_number("tickTime", TICK_MS, lowest=10, highest=600_000)
    settings = client_keys.read_settings(keys, servers, tick_ms)
    plain, secure = client_keys.read_addresses(keys, member_id, client_addresses.get(member_id))
    client_keys.check_port_unification(keys)
    is_unified = client_keys.read_port_unification(keys)
    client_tls = tls_keys.read_client_tls(keys, is_offered=secure is not None or is_unified)
    peer_tls = tls_keys.read_peer_tls(keys)
    config = MemberConfig(
        directory=_read_directory(keys, data_dir or path),  # without a dataDir, the result is discarded below
        data_dir=data_dir,
        member_id=member_id,
        settings=settings,
        tick_ms=tick_ms,
        client_address=plain,
        secure_client_address=secure,
        quorum_listen_address=member_keys.read_listen_address(keys, servers.get(member_id)),
        unifies_client_port=is_unified,
        metrics_address=_read_metrics_address(keys),
        admin=admin_keys.read_admin_server(keys),
        peer_sasl=peer_sasl_keys.read_peer_sasl_settings(keys, has_peers=bool(servers)),
        max_connections_per_host=keys.read_number("maxClientCnxns", 60, lowest=0),
        max_connections=keys.read_number("maxCnxns", 0, lowest=-MAX_INT),
        tcp_keepalive=keys.read("tcpKeepAlive", parse_switch, True, on_error=keys.ignore),
        client_tcp_keepalive=keys.read("clientTcpKeepAlive", parse_switch, True, on_error=keys.ignore),
        whitelist=client_keys.read_whitelist(keys),
        **keys.read_fields(OWN_KEYS),
    )
    member_keys.check_server_lines(keys, config)
    _check_ports_differ(keys, config)
    config = _without_colliding_admin_server(keys, config)
    keys.report_unused_keys()
    keys.report_ignored_security(requires_sasl=settings.required_schemes == {"sasl"})
    if keys.problems:
        raise InvalidSettings(keys.problems.values(), keys.warnings)
    config = tls_keys.load_certificates(keys, config, client_tls, peer_tls)
    return config, list(dict.fromkeys(keys.warnings))  # Some keys are read twice.


def _read_directory(keys: KeyReader, data_dir: pathlib.Path) -> pathlib.Path:
    """Returns the directory of the log and its snapshots. Unlike Apache ZooKeeper, a member keeps them together."""
    directory: pathlib.Path = keys.read("dataLogDir", parse_path, data_dir)
    # If dataLogDir is added to the file of a member that has run, the member would start empty beside its data.
    with contextlib.suppress(OSError):
        names = sorted(file.name for file in data_dir.iterdir() if _OWN_FILE.fullmatch(file.name))
        if names and directory.resolve() != data_dir.resolve():
            why = f"dataDir has this member's data ({names[0]}). Move all its files but myid here, or remove this key."
            keys.problem("dataLogDir", why)
    return directory


def _read_metrics_address(keys: KeyReader) -> Address | None:
    """Returns where metrics are served. Either a port or the name of Apache's provider for Prometheus turns them on."""
    provider = keys.read("metricsProvider.className", str, "")
    host = keys.read("metricsProvider.httpHost", parse_host, "")
    port = keys.read_number("metricsProvider.httpPort", 7000, lowest=1, highest=65535)
    if keys.is_given("metricsProvider.httpPort") or provider.endswith(".PrometheusMetricsProvider"):
        return Address(host, port)
    for key in ("metricsProvider.className", "metricsProvider.httpHost"):
        if keys.is_given(key):
            keys.ignore(key, "metricsProvider.httpPort is not set")
    return None


def _required_addresses(config: MemberConfig) -> dict[str, Address]:
    """Returns the listeners without which the member does not start, by key. Port 0 never collides, and is left out."""
    quorum_address = None
    if config.member_id in config.settings.servers:  # its line may be missing, or may have been rejected
        quorum_address = config.quorum_listen_address or config.address(config.member_id)
    configured = {
        f"server.{config.member_id}": quorum_address,
        "clientPort": config.client_address,
        "secureClientPort": config.secure_client_address,
        "metricsProvider.httpPort": config.metrics_address,
    }
    return {key: address for key, address in configured.items() if address is not None and address.port}


def _without_colliding_admin_server(keys: KeyReader, config: MemberConfig) -> MemberConfig:
    """Leaves the AdminServer closed if it would take the port of a listener that the member needs."""
    if config.admin is None:
        return config
    own_key = admin_keys.PORT if keys.is_given(admin_keys.PORT) else admin_keys.ENABLE
    for key, address in _required_addresses(config).items():
        if _collide(address, config.admin.address):
            keys.warn(own_key, f"{admin_keys.STAYS_CLOSED}, because {key} has its port")
            return attrs.evolve(config, admin=None)
    return config


def _check_ports_differ(keys: KeyReader, config: MemberConfig) -> None:
    """Notes a problem for two listeners that could not both be opened."""
    addresses = _required_addresses(config)
    for first_key, second_key in itertools.combinations(addresses, 2):
        if _collide(addresses[first_key], addresses[second_key]):
            keys.problem(second_key, f"{first_key} has this port too. Each needs its own.")


def _collide(first: Address, second: Address) -> bool:
    share_host = first.host == second.host or is_wildcard(first.host) or is_wildcard(second.host)
    return share_host and first.port == second.port
