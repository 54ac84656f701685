"""Translates the ZOO_* environment variables of ZooKeeper's official container image into zoo.cfg keys and a myid,
and rejects variables that would be unsafe to ignore (pure).
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.cli.container.variables import DEFAULT, ENVIRONMENT, plain_value, property_text, rejected
from quorate.ensemble.config.image_variables import unused_image_variables
from quorate.ensemble.config.values import parse_member_id
from quorate.server.config.settings import InvalidSettings, RawSettings, SettingProblem, Text

MY_ID: Final = "ZOO_MY_ID"
_SERVERS: Final = "ZOO_SERVERS"
_EXTRA: Final = "ZOO_CFG_EXTRA"
_KEYS: Final = {
    "ZOO_DATA_DIR": "dataDir",
    "ZOO_DATA_LOG_DIR": "dataLogDir",
    "ZOO_TICK_TIME": "tickTime",
    "ZOO_INIT_LIMIT": "initLimit",
    "ZOO_SYNC_LIMIT": "syncLimit",
    "ZOO_AUTOPURGE_SNAPRETAINCOUNT": "autopurge.snapRetainCount",
    "ZOO_AUTOPURGE_PURGEINTERVAL": "autopurge.purgeInterval",
    "ZOO_MAX_CLIENT_CNXNS": "maxClientCnxns",
    "ZOO_STANDALONE_ENABLED": "standaloneEnabled",
    "ZOO_ADMINSERVER_ENABLED": "admin.enableServer",
    "ZOO_4LW_COMMANDS_WHITELIST": "4lw.commands.whitelist",
    "ZOO_PORT": "clientPort",
}
TRANSLATED: Final = frozenset({MY_ID, _SERVERS, _EXTRA, *_KEYS})
_ABOUT_SECURITY: Final = re.compile(
    r"auth|ssl|tls|sasl|secur|acl|super|jaas|kerberos|passw|_users?(_|$)|JVMFLAGS_FILE", re.IGNORECASE
)
_ABOUT_PEERS_OR_DATA: Final = re.compile(r"_(SERVERS|SERVER_ID|PEER_TYPE|DATA_(LOG_)?DIR|DYNAMIC_CONFIG)")
_PEER_PORTS: Final = re.compile(r":\d{4,5}:\d{4,5}\b(?![:\w]*\])")
"""Matches the two ports of a server line, but not a part of an IPv6 address."""


def zookeeper_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that hold server settings, for the official image or for another one."""
    return {warning.key: environment.get(warning.key, "") for warning in unused_image_variables(environment)}


def member_settings(environment: Mapping[str, str], default_directories: Mapping[str, str]) -> RawSettings:
    """Returns the keys of a member's zoo.cfg. Without ZOO_SERVERS, it describes a standalone server.

    Raises:
        InvalidSettings: a variable is malformed, or ignoring it would be unsafe.
    """
    variables = zookeeper_variables(environment)
    problems = list(unsupported_variables(environment))
    texts = {key: Text(path, DEFAULT) for key, path in default_directories.items()}
    texts |= {key: property_text(name, variables[name]) for name, key in _KEYS.items() if name in variables}
    for name, form in ((_SERVERS, "server.ID=HOST:2888:3888;2181"), (_EXTRA, "KEY=VALUE")):
        entries = variables.get(name, "").split()
        if entries and entries[0].startswith(("'", '"')):
            problems.append(rejected(name, "The quotation marks are part of the value. Remove them."))
            continue
        for number, entry in enumerate(entries, 1):
            key, equals, value = entry.partition("=")
            # A member would ignore `server1=...` as an unknown key, and start as a standalone server.
            is_misspelled = name == _SERVERS and ":" in value and not key.startswith(("server.", "group."))
            if not equals or is_misspelled or not re.fullmatch(r"[\w.-]+", key):
                problems.append(
                    rejected(name, f"Entry {number} must be {form}. Spaces separate the entries.")
                )
            elif key.startswith("server.") and key in texts:
                problems.append(rejected(name, f"{key} is given twice. Each member needs its own id."))
            else:
                texts[key] = property_text(name, value)
    if problems:
        raise InvalidSettings(problems)
    has_port = any(";" in text.value for key, text in texts.items() if key.startswith("server."))
    if not has_port and "secureClientPort" not in texts:
        texts.setdefault("clientPort", Text("2181", DEFAULT))
    return RawSettings(file=ENVIRONMENT, texts=texts)


def unsupported_variables(environment: Mapping[str, str]) -> Iterator[SettingProblem]:
    """Rejects the variables with which other images configure security, peers or directories."""
    for name in sorted(zookeeper_variables(environment).keys() - TRANSLATED):
        if _ABOUT_SECURITY.search(name):
            why = f"This security setting would have no effect. Unset it, and put its keys into {_EXTRA}"
            yield rejected(name, f"{why}; docs/zoo-cfg.md lists them.")
        elif _ABOUT_PEERS_OR_DATA.search(name):
            yield rejected(name, f"It belongs to another image. Use {MY_ID}, {_SERVERS} and ZOO_DATA_DIR.")
        elif _PEER_PORTS.search(environment.get(name, "")):
            yield rejected(name, f"It lists members, but only {_SERVERS} is read. Rename it, or unset it.")


def id_to_store(environment: Mapping[str, str], texts: Mapping[str, Text], stored: str | None) -> int | None:
    """Returns the id to write to the file myid, if any. `stored` is that file's content, or None if it is missing.

    Raises:
        InvalidSettings: ZOO_MY_ID is missing or invalid, or the volume belongs to another member.
    """
    server_ids = [key.removeprefix("server.") for key in texts if key.startswith("server.")]
    id_text = plain_value(environment, MY_ID)
    if not id_text and (stored is not None or len(server_ids) <= 1):
        return None
    member_id = _parsed_id(id_text)
    if member_id is None or (server_ids and member_id not in map(_parsed_id, server_ids)):
        choices = f"one of {', '.join(server_ids)}" if server_ids else "a whole number"
        raise InvalidSettings([rejected(MY_ID, f"It must be this member's id: {choices}.")])
    if stored is not None and _parsed_id(stored) != member_id:
        why = f"It is {member_id}, but the file myid says {stored.strip()[:20]!r}. Mount this member's own volume."
        raise InvalidSettings([rejected(MY_ID, why)])
    return member_id if stored is None else None


def check_standalone(environment: Mapping[str, str]) -> None:
    """Raises InvalidSettings if a variable names peers: three standalone servers would have three trees."""
    for name in (_SERVERS, "ZOOKEEPER_SERVERS"):
        if len(re.findall(r":\d+:\d+", environment.get(name, ""))) > 1:
            why = "It names an ensemble, but --directory starts a standalone server. Remove the command, or unset it."
            raise InvalidSettings([rejected(name, why)])


def _parsed_id(text: str) -> int | None:
    try:
        return parse_member_id(text.strip())
    except ValueError:
        return None
