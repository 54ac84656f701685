"""The server lines that the leader publishes in /zookeeper/config (pure).

The log decides who votes, and at which address. It lacks a voter's election port and its address for clients. Those
come from a server line, but only from one that has the log's address: any other may describe a host that was replaced.
"""

import attrs

from quorate.ensemble.settings import NO_ENDPOINT, MemberSettings, Server
from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.raft.core.voters import VoterSet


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


def _voter_line(member_id: NodeId, endpoint: Endpoint, listed: Server | None, published: list[str]) -> str:
    if listed is not None and not is_outdated(listed, endpoint):
        return attrs.evolve(listed, is_observer=False).line(member_id)
    server = Server(host=endpoint.host, port=endpoint.port, election_port=endpoint.port)
    for line in published:
        if line.startswith(f"server.{member_id}={server.address}:") and ":participant" in line:
            return line  # An earlier leader may have had the corrected file.
    if listed is not None and listed.port == endpoint.port:
        # Only the host differs, so the parts of the line that name no host still hold.
        server = attrs.evolve(server, election_port=listed.election_port)
        if (listed.client_address or "").startswith(("0.0.0.0:", "[::]:")):
            server = attrs.evolve(server, client_address=listed.client_address)
    return server.line(member_id)
