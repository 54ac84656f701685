"""Parses the values of zoo.cfg (pure). Each parser raises ValueError with a sentence for the operator."""

import base64
import re
from typing import Final

from quorate.ensemble.settings import Server
from quorate.metadata.ids import NodeId
from quorate.network.addresses import Address, parse_bind_address

MAX_INT: Final = 2**31 - 1
"""Apache ZooKeeper reads most numbers as Java's int."""

_JAVA_NUMBER: Final = re.compile(
    r"(?P<sign>[+-]?)"
    r"(?:(?:0[xX]|#)(?P<hexadecimal>[0-9a-fA-F]{1,99})|(?P<octal>0[0-7]{0,99})|(?P<decimal>[1-9][0-9]{0,99}))"
)
_SHA1_BYTES: Final = 20
_SERVER: Final = re.compile(
    r"(?P<host>\[[^\]]*\]|[^:\[\]]*):(?P<port>[^:]*):(?P<election_port>[^:]*)(?::(?P<role>[^:]*))?"
)
_SERVER_FORM: Final = (
    "It must be HOST:PORT:PORT[:observer][;[CLIENT_HOST:]CLIENT_PORT], as in zk1:2888:3888;2181. An IPv6 address is "
    "written in brackets"
)


def parse_number(text: str, lowest: int, highest: int = MAX_INT) -> int:
    if not re.fullmatch(r"[+-]?[0-9]{1,19}", text) or not lowest <= int(text) <= highest:
        raise ValueError(f"It must be a whole number from {lowest} to {highest}")
    return int(text)


def parse_java_number(text: str) -> int:
    """Reads what Java's `Integer.decode` reads, but of any size: decimal, hexadecimal after 0x or #, octal after 0."""
    match = _JAVA_NUMBER.fullmatch(text)
    if match is None:
        raise ValueError("It must be a number without a unit, as in 4194304 or 0x400000")
    sign = match["sign"]
    if match["hexadecimal"]:
        return int(sign + match["hexadecimal"], 16)
    if match["octal"]:
        return int(sign + match["octal"], 8)
    return int(sign + match["decimal"])


def parse_switch(text: str) -> bool:
    if text.lower() not in ("true", "false", "yes", "no"):
        raise ValueError("It must be true or false")
    return text.lower() in ("true", "yes")


def parse_list(text: str) -> list[str]:
    """Splits a list at commas and spaces."""
    return text.replace(",", " ").split()


def parse_member_id(text: str) -> NodeId:
    return NodeId(parse_number(text, lowest=0))


def parse_host(text: str) -> str:
    try:
        return parse_bind_address(f"{text}:0").host
    except ValueError:
        raise ValueError("It must be a host name or an address, without a port") from None


def parse_is_observer(text: str) -> bool:
    if text.lower() not in ("observer", "participant"):
        raise ValueError("The role must be participant or observer")
    return text.lower() == "observer"


def parse_super_digest(text: str) -> str:
    """Accepts a name with the SHA-1 hash of its credentials in Base64. A password in its place is a common mistake."""
    name, _, digest = text.rpartition(":")
    is_base64 = re.fullmatch(r"[A-Za-z0-9+/]{27}=", digest) is not None
    if not name or not is_base64 or len(base64.b64decode(digest)) != _SHA1_BYTES:
        raise ValueError(
            "It must be NAME:HASH, not a password. HASH is the output of: "
            "printf NAME:PASSWORD | openssl dgst -binary -sha1 | base64"
        )
    return text


def parse_server(text: str) -> tuple[Server, Address | None]:
    """Parses the value of a key `server.N`. Returns the server, and the client address if the line has one."""
    if "|" in text:
        raise ValueError("A member has one address; remove the others")
    for_peers, _, for_clients = text.partition(";")
    match = _SERVER.fullmatch(for_peers.strip())
    if match is None or not match["host"] or ";" in for_clients:
        raise ValueError(_SERVER_FORM)
    quorum_address = _address_with_port(f"{match['host']}:{match['port']}")
    election_address = _address_with_port(f"{match['host']}:{match['election_port']}")
    client_address = _client_address(for_clients.strip())
    server = Server(
        host=quorum_address.host,
        port=quorum_address.port,
        election_port=election_address.port,
        is_observer=match["role"] is not None and parse_is_observer(match["role"]),
        client_address=None if client_address is None else str(client_address),
    )
    return server, client_address


def _client_address(text: str) -> Address | None:
    """Parses what follows the semicolon in a server line: nothing, a port, or HOST:PORT."""
    if not text:
        return None
    if ":" not in text:
        return _address_with_port(f"0.0.0.0:{text}")
    return _address_with_port(text)


def _address_with_port(text: str) -> Address:
    address = parse_bind_address(text)
    if not address.port:
        raise ValueError(f"{text} has port 0, which cannot be connected to")
    return address
