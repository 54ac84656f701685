"""Reads and checks a ZooKeeper ensemble's membership: the `server.N` lines, `myid` and the quorum address (shell)."""

import pathlib
from collections.abc import Mapping
from typing import Final

from quorate.ensemble.config.assumed_id import ASSUMED_IDS
from quorate.ensemble.config.key_reader import KeyReader
from quorate.ensemble.config.member_config import STANDALONE_ID, MemberConfig
from quorate.ensemble.config.values import parse_is_observer, parse_member_id, parse_server
from quorate.ensemble.settings import Server
from quorate.metadata.ids import NodeId
from quorate.metadata.path_checks import exists
from quorate.network.addresses import Address, is_wildcard, parse_bind_address
from quorate.network.security.file_names import parse_path
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, SettingProblem

_SERVER_KEYS: Final = r"server\..*"
_NO_ID: Final = "-1"
"""Apache ZooKeeper reads this in `myid` as if the file were missing."""


def read_servers(keys: KeyReader) -> tuple[dict[NodeId, Server], dict[NodeId, Address]]:
    """Returns the server lines, and the client addresses of those that have one."""
    _add_dynamic_file(keys)
    servers: dict[NodeId, Server] = {}
    client_addresses: dict[NodeId, Address] = {}
    for key in keys.matching(_SERVER_KEYS):
        server, client_address = keys.read(key, parse_server, (None, None))
        try:
            member_id = parse_member_id(key.removeprefix("server."))
        except ValueError:
            keys.problem(key, "The key must be server.N, where N is the number in that member's myid.")
            continue
        if server is None:  # an invalid line has its own problem already, and keeps that
            keys.problem(key, "It is empty. It must be HOST:PORT:PORT.")
            continue
        for other_id, other in servers.items():
            if other_id == member_id:  # such as server.1 and server.01
                keys.problem(key, f"Member {member_id} is given twice. Each member needs an id of its own.")
            elif other.host.lower() == server.host.lower() and other.port == server.port:
                keys.problem(key, f"server.{other_id} has the same host and port. Each member needs its own.")
        servers[member_id] = server
        if client_address is not None:
            client_addresses[member_id] = client_address
    if servers and all(server.is_observer for server in servers.values()):
        keys.problem(f"server.{min(servers)}", "All members are observers. At least one must vote.")
    return servers, client_addresses


def _add_dynamic_file(keys: KeyReader) -> None:
    """Adds the keys of the separate file in which Apache ZooKeeper may keep its server lines."""
    path = keys.read("dynamicConfigFile", parse_path, None)
    if path is None:
        return
    for key in keys.matching(_SERVER_KEYS):
        keys.problem(key, "With dynamicConfigFile, the server lines belong in that file only.")
    try:
        texts = keys.read_file(path)
    except InvalidSettings as error:
        why = " ".join(f"{problem.origin}: {problem.why}" for problem in error.problems)
        keys.problem("dynamicConfigFile", why)
        return
    if not any(key.startswith("server.") for key in texts):
        keys.problem("dynamicConfigFile", "The file has no server lines.")
    keys.add({key: text for key, text in texts.items() if key != "version"})


def read_member_id(
    keys: KeyReader, data_dir: pathlib.Path | None, servers: Mapping[NodeId, Server]
) -> NodeId:
    """Returns the id in the file `myid`. With at most one server line, that file is optional.

    After a problem it returns an id that has a line, so that the other keys can still be checked.
    """
    fallback = min(servers, default=STANDALONE_ID)
    if data_dir is None:
        return fallback
    path = data_dir / "myid"
    listed_ids = ", ".join(map(str, sorted(servers)))
    try:
        text = ASSUMED_IDS.get(path) or files.read_text(path).strip()
        if text == _NO_ID and len(servers) <= 1:
            return fallback
        member_id = parse_member_id(text)
    except InvalidSettings as error:
        if len(servers) <= 1 and not exists(path):
            return fallback
        choices = f": one of {listed_ids}" if servers else ""
        why = f"{error.problems[0].why} Write this member's id into it{choices}."
    except ValueError:
        why = "It must hold only this member's id, a whole number, as in: echo 1 > myid"
    else:
        has_invalid_line = f"server.{member_id}" in keys.problems
        if not servers or member_id in servers or has_invalid_line:
            return member_id
        why = f"It says {member_id}, but there is no line server.{member_id}. The members are {listed_ids}."
    keys.problems["myid"] = SettingProblem(origin=str(path), key="myid", why=why)
    return fallback


def read_listen_address(keys: KeyReader, own_line: Server | None) -> Address | None:
    """Returns where the member listens for its peers, or None for the address in its own line."""
    key = "quorate.quorum.listen.address"
    listens_everywhere = keys.read_switch("quorumListenOnAllIPs")
    default = None
    if own_line is None:
        if keys.is_given(key):
            keys.ignore(key, "a standalone server has no quorum port")
    elif listens_everywhere:
        default = Address("", own_line.port)
    address: Address | None = keys.read(key, parse_bind_address, default)
    return address


def check_server_lines(keys: KeyReader, config: MemberConfig) -> None:
    """Checks what depends on the member's id: its own role, and that it can connect to every peer."""
    is_observer = keys.read("peerType", parse_is_observer, None)
    if keys.problems:
        return  # the id may be a fallback, or lack its line
    if is_observer is not None and is_observer != config.is_observer:
        keys.problem(
            "peerType", f"It contradicts server.{config.member_id}. An observer's line ends in :observer."
        )
    for peer in config.peers:
        if is_wildcard(config.settings.servers[peer].host):
            why = f"Member {config.member_id} cannot connect to this address. Only a member's own line may have it."
            keys.problem(f"server.{peer}", why)


def is_single_server(keys: KeyReader, servers: Mapping[NodeId, Server]) -> bool:
    """Tells whether there is only one server line, which makes the server standalone, as in Apache ZooKeeper.

    Its quorum port then stays closed. An operator who expects that may have no firewall rule for the port.
    """
    if not keys.read_switch("standaloneEnabled", default=True) or len(servers) != 1:
        return False
    keys.warn(
        keys.matching(_SERVER_KEYS)[0],
        "a single server is standalone, so its quorum port stays closed. "
        "Back it up with --directory, or set standaloneEnabled=false",
    )
    return True
