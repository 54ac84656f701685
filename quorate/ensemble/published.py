"""Computes the `server.N` lines that the leader publishes in the znode /zookeeper/config (pure).

The log decides who votes, and at which address. It lacks a voter's election port and its address for clients. Those
come from a server line. One without the log's address gives only ports, because its host may have been replaced.
"""

from typing import Final

import attrs

from quorate.ensemble.settings import NO_ENDPOINT, MemberSettings, Server
from quorate.metadata.ids import Endpoint, NodeId
from quorate.raft.core.voters import VoterSet

_USUAL_ELECTION_PORT: Final = 3888


def is_outdated(server: Server, endpoint: Endpoint) -> bool:
    """Tells whether the log has another address for a voter than its server line."""
    if endpoint == NO_ENDPOINT:
        return False  # The voter was standalone, and has not reported an address yet.
    return (server.host.lower(), server.port) != (endpoint.host.lower(), endpoint.port)


def lines_to_publish(settings: MemberSettings, voters: VoterSet, published: bytes) -> bytes:
    """Lists the voters of the log, and the observers of zoo.cfg. As in ZooKeeper, a standalone server lists nobody."""
    if not settings.servers and len(voters) <= 1:
        return b""
    servers = settings.servers
    lines = {member_id: server.line(member_id) for member_id, server in servers.items() if server.is_observer}
    published_lines = published.decode(errors="replace").splitlines()
    for member_id in voters.ids:
        endpoint = voters.endpoint(member_id)
        if endpoint is not None:
            lines[member_id] = _voter_line(member_id, endpoint, servers.get(member_id), published_lines)
    return "\n".join(lines[member_id] for member_id in sorted(lines)).encode()


def _voter_line(
    member_id: NodeId, endpoint: Endpoint, listed_server: Server | None, published: list[str]
) -> str:
    if listed_server is not None and not is_outdated(listed_server, endpoint):
        return attrs.evolve(listed_server, is_observer=False).line(member_id)
    # Apache's parser, which Curator uses, rejects the whole znode if a line has the same port twice.
    election_port = _USUAL_ELECTION_PORT if listed_server is None else listed_server.election_port
    if election_port == endpoint.port:
        election_port -= 1
    server = Server(host=endpoint.host, port=endpoint.port, election_port=election_port)
    start = f"server.{member_id}={server.address}:"
    for line in published:
        if (
            line.startswith(start)
            and ":participant" in line
            and not line.startswith(f"{start}{server.port}:")
        ):
            return line  # An earlier leader may have had the corrected file.
    if listed_server is not None and listed_server.port == endpoint.port:
        server = attrs.evolve(server, client_address=_client_address_at(server, listed_server))
    return server.line(member_id)


def _client_address_at(server: Server, listed_server: Server) -> str | None:
    """Returns the listed address for clients, for a voter that has only another host or name in the log.

    Curator drops a member without such an address. Where machines have two names, it would be left with the leader.
    """
    host, _, port = (listed_server.client_address or "").rpartition(":")
    if host in ("0.0.0.0", "[::]"):
        return listed_server.client_address
    if host.strip("[]").lower() != listed_server.host.lower():
        return None
    return attrs.evolve(server, port=int(port)).address
