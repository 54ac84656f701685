"""Warns about ACL, quota, user and config arguments that are valid but probably mistaken, such as an ACL principal
or host that matches no client, or a config value with leftover quotation marks (pure).

Each function yields sentences that say how the value was read, and what to write if something else was intended.
A write with such a name or key has no effect, so commands refuse it (`quorate/cli/terminal/mistakes.py`). A write with
such a value does have an effect, so it gets only a warning.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from quorate.admin.text.quota_text import QUOTA_KEYS
from quorate.admin.text.shell import in_quotes, quote
from quorate.admin.text.wording import printable
from quorate.metadata.acls.hosts import can_match_a_client
from quorate.metadata.acls.permissions import (
    SUPPORTED_OPERATIONS,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Operation,
    Pattern,
    Resource,
)
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    BROKER_KEYS_3_9,
    GROUP_KEYS,
    TOPIC_KEYS,
    base_name,
    suggest_key,
)
from quorate.metadata.configs.placeholders import has_placeholder

_USER: Final = "User:"
_PRINCIPAL_SEPARATOR: Final = re.compile(r"(?<![,;|:\s])[,;|\s]+(?=User:)", re.IGNORECASE)
_RESPELLED_ID: Final = re.compile(r"\+?0*([0-9]+)")
"""Controllers accept `0101` as the id of broker 101, but the broker compares the text."""
_SPACED: Final = re.compile(r"(?<!\\),\s+(?=[\w.]+=)")
"""Spaces after the commas of a distinguished name; a certificate's name has none."""
_FOREIGN_SUBJECT: Final = re.compile(
    r"^(?:(?i:subject)\s*[=:]|/\w+=)"  # OpenSSL's label, and its old format
    r"|(?:^|(?<!\\)[,+])\s*(?:[\w.]+(?:\s+=|=\s)|(?:cn|ou|o|c|l|st|dc|E|S|(?i:emailAddress|serialNumber))=)"
    r"|(?<!\\)(?:;|\s,)\s*\w+="
)
"""The spellings of a certificate's subject that other tools print, and Java does not."""


def for_principal(option: str, text: str) -> Iterable[str]:
    """Warns about principals such as `User:x;User:y`, `user:x`, `User: x`, `User:x*` and `User:CN = a, OU = b`."""
    kind, _, name = text.partition(":")
    several = _PRINCIPAL_SEPARATOR.split(text)
    if len(several) == 1 and "=" not in name:
        several = [f"{kind}:{part.strip()}" for part in re.split("[,;]", name) if part.strip()]
    plain_name = _plain(name).removeprefix(_USER).strip(",;")
    shown, fix = printable(text), f"Use {option} {in_quotes(_USER + plain_name)}"
    if len(several) > 1:
        yield f"{shown} is read as one principal. For several, use {_repeated(option, several)}"
    elif kind != _USER.removesuffix(":"):
        yield f"{shown} matches no client: principals have the type User. {fix}"
    elif name != plain_name:
        yield f"'{shown}' matches only the name {name!a}, with all these characters. {fix}"
    elif name in ("anonymous", "Anonymous"):
        yield f"{shown} is an ordinary user. For unauthenticated clients, use {option} User:ANONYMOUS"
    elif _FOREIGN_SUBJECT.search(name):
        yield (
            f"{shown} matches no certificate, unless a mapping rule produces it. A subject has the form "
            "User:CN=alice,O=Example,C=DE (RFC 2253), which reverses OpenSSL's default order; "
            "see docs/security-reference.md"
        )
    elif _SPACED.search(name):
        unspaced = in_quotes(_SPACED.sub(",", text))
        yield f"{shown} has spaces after commas; a certificate's name has none. Use {option} {unspaced}"
    elif (
        "*" in name.replace("CN=*.", "") and text != WILDCARD_PRINCIPAL
    ):  # a wildcard certificate has CN=*.domain
        yield f"{shown} is the literal name of one user; the only pattern is {WILDCARD_PRINCIPAL} for all users"


def for_host(option: str, text: str) -> Iterable[str]:
    """Warns about a host that is neither an address nor a network, because connections have only addresses."""
    if text in ("0.0.0.0", "::"):
        yield f"{text} matches no client. For all hosts, use {option} '*'"
    if can_match_a_client(text):
        return
    several = text.replace(",", " ").split()
    if len(several) > 1:
        yield f"{text} is read as one host. For several, use {_repeated(option, several)}"
    elif "/" in text or "*" in text:
        yield f"{text} matches no client. For a network, use the form {option} 10.0.0.0/8"
    else:
        yield f"{text} matches no client: host names are not resolved. Use {option} ADDRESS"


def resource_option(resource: Resource) -> str:
    """Returns the option of `quorate acls` that names a resource of this type."""
    return "--user-principal" if resource is Resource.USER else f"--{resource.name.lower().replace('_', '-')}"


def for_resource(resource: Resource, name: str, pattern: int) -> Iterable[str]:
    """Warns about `pa*` as a literal name, `*` as a prefix, and two groups given as one."""
    kind = resource.name.lower().replace("_", "-")
    option, start = resource_option(resource), name.rstrip("*")
    all_names = f"{option} '*', without --resource-pattern-type"
    if name == ".*":
        yield f"'{name}' is not read as a regular expression. For all names, use {all_names}"
    elif pattern == Pattern.PREFIXED and name.endswith("*"):
        fix = f"{option} {in_quotes(start)} --resource-pattern-type prefixed" if start else all_names
        yield f"'{name}' as a prefix matches names that begin with these characters, including the *. Use {fix}"
    elif pattern == Pattern.LITERAL and name.endswith("*") and start and "*" not in start:
        yield (
            f"'{name}' is the literal name of one {kind}. For all names with that prefix, use {option} "
            f"{in_quotes(start)} --resource-pattern-type prefixed"
        )
    elif resource is Resource.USER and ":" not in name and name != WILDCARD and not _USER.startswith(name):
        yield f"'{name}' matches no token owner: the type is missing. Use {option} {in_quotes(_USER + name)}"
    elif resource is Resource.USER and pattern == Pattern.LITERAL and ":" in name:
        yield from for_principal(option, name)
    elif resource is not Resource.USER and "," in name:
        yield f"'{name}' is read as one name. For several, use {_repeated(option, name.split(','))}"
    elif resource is not Resource.USER and "*" in start:
        yield f"'{name}' matches only with these characters, including the *. Use a name, a prefix, or {all_names}"
    else:
        yield from _for_stray_characters(option, name)


def for_operation(resource: Resource, operation: Operation) -> Iterable[str]:
    """Warns about an operation that does not apply to the resource, such as Read on the cluster."""
    supported = SUPPORTED_OPERATIONS[resource]
    if operation not in (*supported, Operation.ALL):
        names = ", ".join(
            "".join(part.capitalize() for part in member.name.split("_")) for member in supported
        )
        kind = resource.name.lower().replace("_", " ")
        yield f"{operation.name} does not apply to a {kind}. Its operations are {names}, All"


def for_user(option: str, name: str, *, defaults: bool = False) -> Iterable[str]:
    """Warns about `User:bob` instead of `bob`, and `*` or `<default>` instead of the option for the default entity."""
    if defaults and name in (WILDCARD, WILDCARD_PRINCIPAL, "<default>"):
        yield f"'{name}' is a literal name. For the default quota, use {option}-defaults"
    elif name.lower().startswith(_USER.lower()):
        user = in_quotes(name[len(_USER) :].strip())
        if option == "--client":
            yield f"'{name}' is taken as a client id. For a user's quota, use --user {user}"
        else:
            yield f"'{name}' is taken as the user's name, including the type. Use {option} {user}"
    elif name.endswith("*"):
        yield f"'{name}' is a literal name: patterns are not supported here"
    elif option == "--user" and "," in name and "=" not in name:
        yield f"'{name}' is read as one name. For several, use {_repeated(option, name.split(','))}"
    else:
        yield from _for_stray_characters(option, name)


def for_configs(kind: int, name: str, keys: Sequence[str]) -> Iterable[str]:
    """Warns about setting these keys on a config entity. The empty name of a broker is the cluster-wide default."""
    if keys and kind == ResourceType.BROKER:
        if (number := _RESPELLED_ID.fullmatch(name)) and number[1] != name:
            yield f"no broker reads the configs that are stored as '{name}'. Use --broker {number[1]}"
        for key in keys:
            yield from for_broker_key(key)
    elif keys and kind == ResourceType.GROUP:
        if name.endswith(WILDCARD) or name == "<default>":
            yield f"'{name}' is the literal name of one group. Name each group, or set the brokers' group.* configs"
        else:
            yield from _for_stray_characters("--group", name)


def for_broker_key(name: str) -> Iterable[str]:
    """Warns about a misspelt key, and one of topics, groups or quotas. Any other may belong to a plug-in."""
    base = base_name(name)
    if base in BROKER_KEYS or base in BROKER_KEYS_3_9:
        return
    if suggested := suggest_key(BROKER_KEYS, base):
        yield f"{name} is not a broker config. Did you mean {name.removesuffix(base)}{suggested.name}?"
    elif name in TOPIC_KEYS:
        yield f"{name} is not a broker config. Set it for each topic, with --topic"
    elif name in GROUP_KEYS:
        yield f"{name} is not a broker config. Set it for each group, with --group"
    elif name in QUOTA_KEYS:
        yield f"{name} is not a broker config. Set it with `quorate quotas alter`"
    elif (variables_key := name.removeprefix("KAFKA_").lower().replace("_", ".")) in BROKER_KEYS:
        yield f"{name} is not a broker config. Did you mean {variables_key}?"
    elif f"log.{name}" in BROKER_KEYS:
        yield f"{name} is not a broker config. Did you mean log.{name}?"


def for_value(key: str, value: str) -> Iterable[str]:
    """Warns about quotation marks (`k="v"`) or a variable (`k=${v}`) that the shell left in a value.

    Quotation marks around text with a comma are not part of the value.
    """
    if len(value) > 1 and value[0] == value[-1] and value[0] in "\"'":
        yield f"the quotation marks are part of the value of {key}. Remove them if that is not intended"
    if has_placeholder(key, value):
        yield (
            f"the ${{…}} in the value of {key} is sent as plain text: this command does not use config providers. "
            "Give the value itself if that is not intended"
        )


def _for_stray_characters(option: str, name: str) -> Iterable[str]:
    if _plain(name) != name:
        fix = f". Use {option} {in_quotes(_plain(name))}" if _plain(name) else ""
        yield f"{name!a} is the exact name, with all these characters{fix}"


def _plain(name: str) -> str:
    """Removes what a file or a script may leave in a name: invisible characters, and enclosing spaces or quotes."""
    name = "".join(filter(str.isprintable, name)).strip()
    is_quoted = len(name) > 1 and name[0] == name[-1] and name[0] in "\"'"
    return name[1:-1] if is_quoted else name


def _repeated(option: str, texts: Iterable[str]) -> str:
    return " ".join(f"{option} {quote(text.strip())}" for text in texts if text.strip())
