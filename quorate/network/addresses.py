"""Parses the listeners and addresses of a configuration file.

    listeners                       CONTROLLER://0.0.0.0:9093, EXTERNAL://[::1]:9094, PLAINTEXT://:9092
    controller.quorum.bootstrap...  one.example.org:9093, [2001:db8::1]:9093
    listener.security.protocol.map  CONTROLLER:PLAINTEXT, EXTERNAL:SSL

Each parser validates one key and raises ValueError with a sentence for operators; `server.config.node` checks keys
against each other. As in Kafka, listener names and protocols are upper-cased, the last colon begins the port, and
brackets around a host are optional. An empty host means every interface.
"""

import enum
import ipaddress
import re
from collections.abc import Iterable, Mapping
from types import MappingProxyType

import attrs

from quorate.metadata.ids import Endpoint


class SecurityProtocol(enum.IntEnum):
    """The security protocol of a listener; the numbers are those in registrations and voter sets."""

    PLAINTEXT = 0
    SSL = 1
    SASL_PLAINTEXT = 2
    SASL_SSL = 3

    @classmethod
    def named(cls, name: str) -> SecurityProtocol | None:
        """The protocol of this name, in any letter case."""
        return cls.__members__.get(name.strip().upper())


_LISTENER = re.compile(r"([A-Za-z0-9_.-]+)://(.*)", re.DOTALL)
_SCHEME = re.compile(r"^[A-Za-z0-9_.%-]*://(?=[^/]*$)")
_HOST_NAME = re.compile(
    r"(?=.{1,253}$)[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?"
)


@attrs.frozen
class Address:
    """A host and a port. In a bind address, an empty host means every interface, and port 0 any free port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def is_wildcard(host: str) -> bool:
    """Whether a host means "every interface", so that no client can connect to it."""
    return host in ("", "0.0.0.0") or (":" in host and int(ipaddress.IPv6Address(host)) == 0)


def is_loopback(host: str) -> bool:
    """Whether a host means "this machine" to whoever connects to it. Names are not resolved."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower().removesuffix(".") == "localhost"


def parse_bind_address(text: str) -> Address:
    """Parses a `host:port` to listen on. The host may be empty, and the port 0.

    Raises:
        ValueError: with the reason.
    """
    host, port = _host_and_port(text)
    return Address(host, port)


def parse_named_bind_address(text: str) -> Address:
    """Parses a `host:port` to listen on whose host must be explicit, for endpoints without authentication.

    Raises:
        ValueError: with the reason.
    """
    address = parse_bind_address(text)
    if not address.host:
        raise ValueError(
            f"{text} has no host; write 127.0.0.1:{address.port} for programs on this machine, or "
            f"0.0.0.0:{address.port} for every interface"
        )
    return address


def parse_servers(texts: str | Iterable[str]) -> tuple[Address, ...]:
    """Parses bootstrap servers, from a list of `host:port` or one comma-separated text.

    As in Kafka, a `NAME://` before an address is ignored, and a wildcard address means this machine. Blanks, repeated
    addresses and a trailing comma are ignored too.

    Raises:
        ValueError: with the reason.
    """
    parts = texts.split(",") if isinstance(texts, str) else texts
    return tuple(dict.fromkeys(_bootstrap_server(part.strip()) for part in parts if part.strip()))


def _bootstrap_server(text: str) -> Address:
    host, port = _host_and_port(_SCHEME.sub("", text))
    if is_wildcard(host):
        host = "::1" if ":" in host else "localhost"
    return parse_server(str(Address(host, port)))


def parse_server(text: str) -> Address:
    """Parses the `host:port` of a server to connect to. As in Kafka's voter lists, IPv6 addresses need brackets.

    Raises:
        ValueError: with the reason.
    """
    server = Address(*_host_and_port(text.strip()))
    if ":" in server.host and "[" not in text:
        raise ValueError(f"{text}: an IPv6 address is written in brackets, as in [::1]:9092")
    if is_wildcard(server.host):
        raise ValueError(
            f"{server} is a wildcard address, which no client can connect to; write the server's own name or address"
        )
    if server.port == 0:
        raise ValueError(f"{server} has port 0, which cannot be connected to")
    return server


def parse_listeners(texts: Iterable[str]) -> tuple[Endpoint, ...]:
    """Parses `NAME://host:port` listeners. The host may be empty and the port 0. Names and ports must differ.

    Raises:
        ValueError: with the reason.
    """
    listeners = _parse_endpoints(texts)
    for index, listener in enumerate(listeners):
        for other in listeners[:index]:
            if listener.port == other.port != 0 and not _are_ipv4_and_ipv6(listener.host, other.host):
                raise ValueError(
                    f"{other.name} and {listener.name} both have port {listener.port}; each listener needs its own, "
                    "unless one has an IPv4 and the other an IPv6 address"
                )
    return listeners


def parse_advertised_listeners(texts: Iterable[str]) -> tuple[Endpoint, ...]:
    """Parses advertised `NAME://host:port` listeners. An empty host is this machine's name, port 0 the bound port.

    Raises:
        ValueError: with the reason.
    """
    listeners = _parse_endpoints(texts)
    for listener in listeners:
        if listener.host and is_wildcard(listener.host):
            raise ValueError(
                f"{listener.name} is advertised as {listener.host}, which no client can connect "
                "to; write the name or address under which others reach this node"
            )
    return listeners


def parse_protocol_map(text: str) -> Mapping[str, SecurityProtocol]:
    """Parses a listener security protocol map, `NAME:PROTOCOL,...`.

    Raises:
        ValueError: with the reason.
    """
    protocols: dict[str, SecurityProtocol] = {}
    for entry in filter(None, (part.strip() for part in text.split(","))):
        name, colon, protocol_name = entry.rpartition(":")
        name, protocol_name = name.strip().upper(), protocol_name.strip()
        if not colon or not name:
            raise ValueError(f"{entry} is not of the form NAME:PROTOCOL")
        protocol = SecurityProtocol.named(protocol_name)
        if protocol is None:
            raise ValueError(
                f"{protocol_name} is not a security protocol; use one of {', '.join(SecurityProtocol.__members__)}"
            )
        if name in protocols:
            raise ValueError(f"{name} is mapped twice")
        protocols[name] = protocol
    return MappingProxyType(protocols)


def canonical_voters(texts: Iterable[str]) -> list[str]:
    """Rewrites static voters as ID@HOST:PORT. Kafka also accepts a `NAME://`, IPv6 without brackets, and repetitions.

    An invalid entry stays unchanged.
    """
    entries = []
    for text in filter(None, map(str.strip, texts)):
        node_id, _, address = text.partition("@")
        try:
            entries.append(f"{node_id}@{Address(*_host_and_port(_SCHEME.sub('', address)))}")
        except ValueError:
            entries.append(text)
    return list(dict.fromkeys(entries))


def servers_of_voters(texts: Iterable[str]) -> str | None:
    """The addresses in a list of static voters (`1@host:9093,...`) as bootstrap servers, if they are valid."""
    try:
        servers = [parse_server(text.partition("@")[2]) for text in canonical_voters(texts)]
    except ValueError:
        return None
    return ",".join(map(str, servers))


def _parse_endpoints(texts: Iterable[str]) -> tuple[Endpoint, ...]:
    endpoints: list[Endpoint] = []
    for text in filter(None, texts):
        match = _LISTENER.fullmatch(text)
        if match is None:
            raise ValueError(f"{text} is not of the form NAME://host:port")
        name = match[1].upper()
        if any(name == endpoint.name for endpoint in endpoints):
            raise ValueError(f"{name} is listed twice; each listener needs a name of its own")
        host, port = _host_and_port(match[2])
        endpoints.append(Endpoint(name, host, port))
    return tuple(endpoints)


def _host_and_port(text: str) -> tuple[str, int]:
    _check_form(text)
    host, _, port_text = text.rpartition(":")
    if not re.fullmatch(r"[0-9]{1,5}", port_text) or int(port_text) > 65535:
        raise ValueError(f"{text} has port {port_text}; a port is a number from 0 to 65535")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    if ":" in host:
        try:
            ipaddress.IPv6Address(host)
        except ValueError:
            raise ValueError(
                f"{text} is not of the form host:port; an IPv6 address with a port is written as in [::1]:9092"
            ) from None
    elif host and not _HOST_NAME.fullmatch(host):
        raise ValueError(f"{text} has {host!r}, which is neither a host name nor an address")
    return host, int(port_text)


def _check_form(text: str) -> None:
    """Explains common mistakes in host:port."""
    if re.search(r"[\s;]", text):
        raise ValueError(f"{text} is not of the form host:port; separate several addresses with commas")
    if "://" in text:
        host_and_port = text.rpartition("://")[2].partition("/")[0]
        hint = " (Kubernetes sets variables such as NAME_PORT to URLs)" if "tcp://" in text else ""
        raise ValueError(f"{text} is a URL, but host:port is expected; write only {host_and_port}{hint}")
    if re.search(r"\$\{?\w", text):
        raise ValueError(f"{text} contains a variable, but variables are not expanded here; write its value")
    if text.isdecimal():
        raise ValueError(
            f"{text} is not of the form host:port; it has no host. On this machine, write localhost:{text}"
        )
    _, colon, port = text.rpartition(":")
    if not colon or not port or "]" in port:
        raise ValueError(f"{text} is not of the form host:port; it has no port")


def _are_ipv4_and_ipv6(first_host: str, second_host: str) -> bool:
    try:
        return {ipaddress.ip_address(first_host).version, ipaddress.ip_address(second_host).version} == {4, 6}
    except ValueError:
        return False
