"""Parses parts of config values, accepting only what a Kafka broker's Java code also accepts.

Python's `strip()`, `int()`, `re.IGNORECASE` and `ipaddress` each accept texts that Java does not, and a broker only
logs a value that it cannot parse. So validators use these functions, and `tests/kafka_says` compares their
verdicts with Kafka's.
"""

import ipaddress
import re
from collections.abc import Iterator
from typing import Final

BLANKS: Final = "".join(map(chr, range(0x21)))
"""The characters that Java's trim() removes."""
MAX_INT: Final = 2**31 - 1
MAX_LONG: Final = 2**63 - 1
CLASS_NAME: Final = re.compile(r"([A-Za-z_$][A-Za-z0-9_$]*\.)*[A-Za-z_$][A-Za-z0-9_$]*")
READ_BY_CONTROLLER: Final = ("min.insync.replicas", "unclean.leader.election.enable")
"""The configs that a Kafka controller applies itself. It does not trim whitespace from their values, although Kafka
brokers and its own validation do.
"""

_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,20}")
_DURATION: Final = re.compile(
    r"P(?=.)(?:([0-9]++)D)?(?:T(?=.)(?:([0-9]++)H)?(?:([0-9]++)M)?(?:([0-9]++)(?:[.,][0-9]{0,9})?S)?)?",
    re.IGNORECASE | re.ASCII,
)


def trimmed_for_controller(key: str, value: str) -> str:
    """Returns a config's value, without the blanks around it if it is one of `READ_BY_CONTROLLER`."""
    return value.strip(BLANKS) if key in READ_BY_CONTROLLER else value


def split_list(text: str | None, separator: str = ",") -> list[str]:
    """Splits a list into its trimmed entries, without the empty ones."""
    return [entry for part in (text or "").split(separator) if (entry := part.strip(BLANKS))]


def split_pairs(text: str) -> Iterator[tuple[str, str]]:
    """Splits text such as `a:1,b:2` into pairs. Like Java's split(), it drops trailing empty entries."""
    entries = text.strip(BLANKS).rstrip(", \t\n\r\f\v")
    for entry in entries.split(",") if entries else ():
        key, colon, value = entry.rpartition(":")
        yield key.strip(BLANKS), value.strip(BLANKS) if colon else ""


def split_listener(text: str) -> tuple[str, str, str] | None:
    """Splits `NAME://host:port` into its unvalidated parts, without brackets. Returns None for another form."""
    name, slashes, address = text.rpartition("://")
    host, colon, port = address.rpartition(":")
    return (name, host.removeprefix("[").removesuffix("]"), port) if slashes and colon else None


def listener_name(entry: str) -> str:
    """Returns the upper-case name in a listener, or in an entry of a protocol map."""
    return entry.partition(":")[0].strip(BLANKS).upper()


def whole_number(text: str, highest: int = MAX_INT) -> int | None:
    """Parses like `Integer.parseInt`, for the integer type whose maximum is `highest`. Returns None if invalid."""
    if _INTEGER.fullmatch(text) and -highest - 1 <= (value := int(text)) <= highest:
        return value
    return None


def is_duration(text: str) -> bool:
    """Whether `Duration.parse` accepts the text. Signs are rejected, and the seconds must fit a long."""
    match = _DURATION.fullmatch(text)
    if match is None:
        return False
    seconds = 0
    for digits, unit in zip(match.groups(""), (86_400, 3_600, 60, 1), strict=True):
        count = whole_number(digits.lstrip("0") or "0", MAX_LONG)
        if count is None:
            return False
        seconds += count * unit
    return seconds <= MAX_LONG


def is_address(text: str) -> bool:
    """Whether `InetAddress.getByName` accepts this IP address on every host. An IPv6 zone must be numeric."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return False
    if isinstance(address, ipaddress.IPv4Address) or address.scope_id is None:
        return True
    return (
        address.ipv4_mapped is None
        and address.scope_id.isdigit()
        and whole_number(address.scope_id) is not None
    )
