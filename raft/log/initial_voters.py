"""Parses and checks the list of initial controllers, ID@HOST:PORT:DIRECTORY_ID,…

Each voter is formatted with this list separately, and they are never compared later: a wrong list creates a quorum
without a leader, and no node knows why. So an impossible list is rejected wherever it is accepted: inconsistent by
itself, or with the address that the node's own configuration advertises. A list that may be correct, as with two names
of one host, causes a warning.
"""

import ipaddress
import itertools
import uuid
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.metadata.ids import FIRST_FREE_UUID, Endpoint, NodeId, uuid_from_text, uuid_to_text
from quorate.network.addresses import Address, is_loopback, parse_server
from quorate.raft.log.errors import FormatRefused

_SAME_LIST: Final = (
    "give every initial controller the same list ID@HOST:PORT:DIRECTORY_ID,… with its own id in it;\n"
    "brokers and controllers that are added later take --no-initial-controllers"
)
_UNIQUE_VALUES: Final = (
    "give each controller a unique id, address and directory id; create the directory ids with\n"
    "`quorate storage random-uuid`"
)
_SAME_ADDRESS: Final = (
    "use the address at which the others reach this node, in the list and in advertised.listeners;\n"
    "or correct node.id, if this is another node's configuration"
)


@attrs.frozen(kw_only=True)
class InitialVoter:
    """One entry of --initial-controllers: ID@HOST:PORT:DIRECTORY_ID."""

    id: NodeId
    host: str
    port: int
    directory_id: uuid.UUID

    @classmethod
    def parse(cls, text: str) -> InitialVoter:
        """Parses ID@HOST:PORT:DIRECTORY_ID. Raises ValueError with a message for operators."""
        node, at, rest = text.strip().partition("@")
        address, colon, directory = rest.rpartition(":")
        if not (at and node.isdecimal() and colon and ":" in address):
            raise ValueError(f"{text!r} is not ID@HOST:PORT:DIRECTORY_ID")
        server = parse_server(address)
        return cls(
            id=NodeId(int(node)), host=server.host, port=server.port, directory_id=uuid_from_text(directory)
        )

    @property
    def address(self) -> Address:
        return Address(self.host, self.port)

    def __str__(self) -> str:
        return f"{self.id}@{self.address}:{uuid_to_text(self.directory_id)}"


def own_entry(voters: Sequence[InitialVoter], node_id: NodeId, own: Endpoint | None) -> InitialVoter:
    """Validates the initial controllers, and returns this node's entry. `own` is its advertised endpoint.

    Raises:
        FormatRefused: these voters could never elect a leader, or not with this node.
    """
    for voter, other in itertools.combinations(voters, 2):
        if voter.id == other.id:
            raise _refused(voters, f"it names controller {voter.id} twice", _UNIQUE_VALUES)
        same = None
        if normalized(voter.address) == normalized(other.address):
            same = f"address, {other.address}"
        elif voter.directory_id == other.directory_id:
            same = f"directory id, {uuid_to_text(voter.directory_id)}"
        if same is not None:
            raise _refused(
                voters, f"controllers {voter.id} and {other.id} have the same {same}", _UNIQUE_VALUES
            )
    for voter in voters:
        if voter.directory_id.int < FIRST_FREE_UUID:
            why = f"the directory id {uuid_to_text(voter.directory_id)} of controller {voter.id} is reserved"
            raise _refused(voters, why, _UNIQUE_VALUES)
    entry = next((voter for voter in voters if voter.id == node_id), None)
    if entry is None:
        ids = ", ".join(str(voter.id) for voter in voters) or "no controller"
        raise _refused(voters, f"it does not name this node, {node_id}; it names {ids}", _SAME_LIST)
    if own is not None:
        _check_own_address(voters, entry, Address(own.host, own.port))
    return entry


def _check_own_address(voters: Sequence[InitialVoter], entry: InitialVoter, own: Address) -> None:
    if normalized(entry.address) == normalized(own):
        return
    difference = f"it names this node, {entry.id}, at {entry.address}, and the configuration advertises {own}"
    other = next((voter for voter in voters if normalized(voter.address) == normalized(own)), None)
    if other is not None:
        raise _refused(voters, f"{difference}, which is controller {other.id} in the list", _SAME_ADDRESS)
    if entry.port != own.port or (_is_ip_address(entry.host) and _is_ip_address(own.host)):
        raise _refused(voters, difference, _SAME_ADDRESS)


def initial_voter_warnings(
    voters: Sequence[InitialVoter], node_id: NodeId, own: Endpoint | None
) -> tuple[str, ...]:
    """Warnings about an accepted list that may be wrong."""
    lines = []
    entry = next((voter for voter in voters if voter.id == node_id), None)
    if (
        entry is not None
        and own is not None
        and normalized(entry.address) != normalized(Address(own.host, own.port))
    ):
        lines.append(
            f"the initial controllers name this node, {node_id}, at {entry.address}, and the configuration "
            f"advertises {Address(own.host, own.port)}: both must lead to this node"
        )
    local = [voter for voter in voters if is_loopback(voter.host)]
    if local and len(local) < len(voters):
        lines.append(
            f"initial controller {', '.join(str(voter.id) for voter in local)} has a loopback address, "
            f"{local[0].address}: controllers on other machines cannot reach it"
        )
    return tuple(lines)


def _refused(voters: Sequence[InitialVoter], why: str, remedy: str) -> FormatRefused:
    return FormatRefused(
        "This node cannot be formatted with these initial controllers",
        where=",".join(map(str, voters)) or "an empty list",
        why=why,
        remedy=remedy,
    )


def normalized(address: Address) -> tuple[str, int]:
    """Returns a canonical host and port, which are equal for two notations of one address. Names are not resolved."""
    host = address.host.lower().removesuffix(".")
    if host == "localhost":
        host = "127.0.0.1"
    return (str(ipaddress.ip_address(host)) if _is_ip_address(host) else host), address.port


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
