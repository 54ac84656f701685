"""Validates dynamic configs as a Kafka broker does, beyond the key's definition (KafkaConfig, LogConfig).

These rules are not in the key table, because that also validates the configuration files of Quorate nodes, which
must stay valid.
"""

import re
from typing import Final

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.java_values import (
    BLANKS,
    CLASS_NAME,
    is_address,
    split_listener,
    split_pairs,
    whole_number,
)
from quorate.metadata.configs.keys import BROKER_KEYS, ConfigKey
from quorate.metadata.configs.releases import (
    KAFKA_3_9,
    KafkaRelease,
)
from quorate.metadata.configs.validators import ConfigValue

_MINIMUM_VALUES: Final = {
    "log.cleaner.dedupe.buffer.size": 1 << 20,
    "log.cleaner.threads": 1,
    "log.flush.interval.ms": 0,
    "log.roll.jitter.ms": 0,
    "log.roll.ms": 1,
}
_PROTOCOL_MAP: Final = "listener.security.protocol.map"
_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_HOST: Final = re.compile(r"[0-9a-zA-Z%._:-]*")
_LINE_END: Final = re.compile(r"[\n\r\x85\u2028\u2029]")
_CLEANERS_IN_DEFAULT_BUFFER: Final = 128


def error_for(name: str, text: str, value: ConfigValue, release: KafkaRelease) -> str | None:
    """Returns why every broker would reject `text`, which was parsed to `value`, or None."""
    if isinstance(value, int) and value < _MINIMUM_VALUES.get(name, value):
        return f"Value must be at least {_MINIMUM_VALUES[name]}"
    if name == "log.retention.ms" and value == 0:
        return "Value must be at least 1, or -1 for no limit"
    may_repeat = name == "config.providers" or (release is KAFKA_3_9 and name != "listeners")
    if not may_repeat and isinstance(value, tuple) and 0 < len(value) <= text.count(","):
        return "Values must not be duplicated" + ("" if name == "listeners" else " since Kafka 4")
    if name == "listeners" and isinstance(value, tuple):
        return _error_for_listeners(value)
    if name == "metric.reporters" and isinstance(value, tuple) and not all(map(CLASS_NAME.fullmatch, value)):
        return "Each entry must be the name of a class"
    if name == _PROTOCOL_MAP and not any(split_pairs(text)):
        return "Value must name the protocol of every listener"
    if name == _PROTOCOL_MAP and not all(protocol.upper() in _PROTOCOLS for _, protocol in split_pairs(text)):
        return f"Each entry must be a listener's name, a colon and one of {', '.join(_PROTOCOLS)}"
    if name == "max.connections.per.ip.overrides" and not all(
        _HOST.fullmatch(host) and whole_number(count) is not None for host, count in split_pairs(text)
    ):
        return "Each entry must be host:count, with an IPv6 address not in brackets"
    return None


def error_around_placeholders(key: ConfigKey, text: str) -> str | None:
    """Returns why every broker would reject the text whatever its config providers return, or None."""
    around = text.partition("${")[0] + text.rpartition("}")[2]
    if key.type in (ConfigType.SHORT, ConfigType.INT, ConfigType.LONG) and around.strip(
        BLANKS + "+-0123456789"
    ):
        return "A number can have only digits next to a placeholder"
    return None


def unchecked_part(key: ConfigKey, value: ConfigValue) -> str | None:
    """Describes what cannot be checked here because it depends on the broker's class path or configuration."""
    name = key.name
    if value and (key.type is ConfigType.CLASS or name == "metric.reporters"):
        return "that the class exists"
    if name in ("listeners", _PROTOCOL_MAP):
        return "that it fits the other settings of listeners"
    if name == "max.connections.per.ip" and value == 0:
        return "that max.connections.per.ip.overrides is set"
    if name == "log.cleaner.threads" and isinstance(value, int) and value > _CLEANERS_IN_DEFAULT_BUFFER:
        return "that log.cleaner.dedupe.buffer.size has 1 MiB for each thread"
    bound = BROKER_KEYS.get(name.replace(".assignment.interval", ".max.assignment.interval"), key)
    if bound.name != name and isinstance(value, int) and value > int(bound.default or 0):
        return f"that {bound.name} allows it"
    return None


def _error_for_listeners(listeners: tuple[str, ...]) -> str | None:
    names: set[str] = set()
    hosts_by_port: dict[int, list[str]] = {}
    for listener in listeners:
        name, host, digits = split_listener(listener) or ("", "", "")
        port = whole_number(digits)
        if not _HOST.fullmatch(host) or "+" in digits or port is None:
            return "Each listener must be NAME://host:port"
        if _LINE_END.search(name):
            return "Listeners must be separated by commas, and have no line break"
        if not 0 <= port <= 65535:
            return "Each listener must have a port from 0 to 65535"
        names.add(name.upper())
        hosts_by_port.setdefault(port, []).append(host)
    if len(names) < len(listeners):
        return "Each listener must have a different name"
    if not all(port == 0 or _can_share_a_port(hosts) for port, hosts in hosts_by_port.items()):
        return (
            "Each listener must have a different port, unless one has an IPv4 and the other an IPv6 address"
        )
    return None


def _can_share_a_port(hosts: list[str]) -> bool:
    versions = {":" in host for host in hosts}
    return len(hosts) == 1 or (
        len(versions) == len(hosts) and all(is_address(host.partition("%")[0]) for host in hosts)
    )
