"""Prepares settings for a profile or for `--write-from`, so that the saved file means in any shell what its source
means to Kafka in this one. Placeholders are resolved only to examine the settings, so no secret is copied.
"""

import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

import attrs

from quorate.metadata.configs.java_values import split_list
from quorate.network.addresses import Address
from quorate.network.security import jaas
from quorate.network.security.login_entries import IMPLEMENTED, JAAS_KEY
from quorate.network.security.oauth_settings import TOKEN_URL
from quorate.network.security.settings import KERBEROS_SERVICE, KEY_ALIAS, SaslClientSettings, TlsSettings
from quorate.network.security.values import OtherIdentity
from quorate.server.config import jaas_file, providers
from quorate.server.config.settings import RawSettings, Reader, SettingProblem, Text

KEY_FORM: Final = re.compile(r"[a-z]+(\.[\w-]+)+")
"""A line that begins otherwise may be the rest of a secret."""
_PATH: Final = re.compile(
    r"(.*\.)?ssl\.\w+\.location|quorate\..*\.(file|keytab|exporter\.config)|keyTab|ticketCache"
)
_NOT_RELATIVE: Final = re.compile(r"""\Z|[/~"']|\$\w|\w+:""")
"""Matches absolute paths, and mistakes that the validation reports."""
_NODE_JAAS_KEY: Final = re.compile(
    r"listener\.name\..+\.(plain|gssapi|oauthbearer|scram-sha-\d+)\.sasl\.jaas\.config"
)


class Examined(NamedTuple):
    """What a node or a client makes of some settings."""

    reader: Reader
    servers: Sequence[Address]
    sasl: SaslClientSettings | None
    tls: Mapping[str, TlsSettings | None]
    """By the prefix of a listener's keys, which is empty for a client. The first is for connections to `servers`."""


class Saved(NamedTuple):
    """The settings to save, the reason for each key that was left out, and what is wrong with the rest."""

    raw: RawSettings
    dropped: Mapping[str, str]
    added: Mapping[str, str]
    """It has no secrets."""
    warnings: Sequence[str]
    problems: Sequence[SettingProblem]


def for_saving(source: RawSettings, examine: Callable[[RawSettings], Examined], *, is_node: bool) -> Saved:
    """Makes paths absolute, records the environment's JAAS file and Kafka's choices, and leaves out unused keys."""

    def absolute(key: str, path: str) -> str:
        resolved = providers.available_value(source, key, path, os.environ) or path
        return (
            path if _NOT_RELATIVE.match(resolved) or resolved[0] == "$" else os.path.join(os.getcwd(), path)
        )

    raw = with_paths(source, absolute)
    values = {
        key: providers.available_value(raw, key, text.value, os.environ) for key, text in raw.texts.items()
    }
    texts = {
        key: text if (value := values[key]) in (None, text.value) else Text(value or "", text.origin)
        for key, text in raw.texts.items()
    }
    configured = (values.get(jaas.FILE_KEY) or "").strip()
    file = jaas_file.jaas_path(configured)
    ignored = [key for key in texts if _is_ignored_by_kafka(key, is_node=is_node)]
    has_entry = file or (not is_node and JAAS_KEY in texts)
    dropped = {key: "Kafka ignores it" for key in ignored if has_entry or not key.endswith(JAAS_KEY)}
    examined = examine(
        attrs.evolve(raw, texts={key: text for key, text in texts.items() if key not in dropped})
    )
    reader = examined.reader
    invalid = {problem.key for problem in reader.problems}  # An unsupported protection must not be dropped.
    dropped |= {key: why for key, why in reader.unused.items() if key not in invalid}
    warnings = [
        f"{texts[key].origin}: {key}: Kafka ignores this key. If it has a JAAS file, export its KAFKA_OPTS and repeat"
        for key in ignored
        if key not in dropped
    ]
    warnings += [str(note) for note in reader.warnings if isinstance(note.why, OtherIdentity)]
    warnings += dict.fromkeys(_variable_warnings(reader))
    added = dict(
        [*_kafka_keys(examined, warnings), *_kafka_realm(examined), *_entries(reader, absolute, warnings)]
    )
    if file and not configured and (invalid or any(entry.section for entry in reader.login_entries.values())):
        added[jaas.FILE_KEY] = os.path.abspath(file)
    kept = {key: text for key, text in raw.texts.items() if key not in dropped}
    raw = providers.without_unused(attrs.evolve(raw, texts={**kept, **RawSettings.of(added, raw.file).texts}))
    dropped |= {key: "no remaining value uses that provider" for key in kept if key not in raw.texts}
    return Saved(raw, dropped, added, warnings, reader.problems)


def with_paths(raw: RawSettings, relocate: Callable[[str, str], str]) -> RawSettings:
    """Replaces each relative path by `relocate(key, path)`. A path may begin with a placeholder."""
    texts = {}
    for key, text in raw.texts.items():
        change = partial(relocate, key)
        value = providers.with_paths(raw, text.value, partial(_if_relative, change))
        texts[key] = attrs.evolve(text, value=_relocated(change, key, value))
    return attrs.evolve(raw, texts=texts)


def _if_relative(change: Callable[[str], str], path: str) -> str:
    return path if _NOT_RELATIVE.match(path) else change(path)


def _relocated(change: Callable[[str], str], name: str, value: str) -> str:
    """Changes the relative paths in the value of a key or of a JAAS option."""
    if name.endswith(JAAS_KEY):
        return jaas.with_values(value, partial(_relocated, change))
    if name.endswith(".param.allowed.paths"):
        return ",".join(_if_relative(change, path) for path in split_list(value))
    path = jaas.FILE_PREFIX.sub("", value.strip())
    prefix = value.strip().removesuffix(path)
    if name == TOKEN_URL and prefix:
        directory = _if_relative(change, unquote(path)).removesuffix(unquote(path))
        return prefix + quote(os.fsencode(directory)) + path
    return prefix + _if_relative(change, path) if _PATH.fullmatch(name) else value


def _is_ignored_by_kafka(key: str, *, is_node: bool) -> bool:
    if key.endswith(JAAS_KEY):
        return not _NODE_JAAS_KEY.fullmatch(key) if is_node else key != JAAS_KEY
    return key.endswith(".sasl.mechanism.controller.protocol")


def _entries(
    reader: Reader, absolute: Callable[[str, str], str], warnings: list[str]
) -> Iterator[tuple[str, str]]:
    """Copies the Kerberos entries of a JAAS file that depend on this shell. Others have secrets, and get a warning."""
    for key, entry in reader.login_entries.items():
        used = {
            name: value
            for name, value in entry.options.items()
            if re.fullmatch(IMPLEMENTED[entry.module], name)
        }
        options = {name: _relocated(partial(absolute, key), name, value) for name, value in used.items()}
        if options == used and not entry.uses_properties:
            continue
        if entry.module == jaas.KERBEROS and entry.section:
            written = " ".join(f"{name}={jaas.quoted(value)}" for name, value in options.items())
            yield key, f"{entry.module} required {written};"
        else:
            warnings.append(
                f"the JAAS entry for {key} is not copied, and has a relative path or a ${{NAME}} from KAFKA_OPTS. "
                "Write those values out in full, or another shell may use other credentials"
            )


def _variable_warnings(reader: Reader) -> Iterator[str]:
    """Names the Kerberos variables that select an identity here. A cache is not saved: it may end with this session."""
    for entry in reader.login_entries.values():
        if entry.module != jaas.KERBEROS:
            continue
        if (path := os.environ.get("KRB5_CONFIG")) not in (None, "/etc/krb5.conf"):
            yield f"KRB5_CONFIG={path} is not saved. Set it wherever these settings are used"
        if "KRB5CCNAME" in os.environ and not (entry.principal or "ticketCache" in entry.options):
            yield (
                "KRB5CCNAME is not saved, so another shell may act as another user. "
                "Add principal or ticketCache to the JAAS entry"
            )


def _kafka_keys(examined: Examined, warnings: list[str]) -> Iterator[tuple[str, str]]:
    """Yields the setting that picks Kafka's key, for each keystore with several."""
    from quorate.network.security.tls import TlsConfigError, read_stores  # reading a profile needs no TLS
    from quorate.network.security.tls_checks import kafka_key

    for prefix, tls in examined.tls.items():
        if tls is None or tls.identity is None or tls.identity.alias:
            continue
        try:
            stores = read_stores(attrs.evolve(tls, trusted=None) if prefix else tls)
            choice = stores.keystore.key_choice() if stores.keystore else None
            if choice is not None and len(choice.chains) > 1:
                alias = kafka_key(choice, stores, serves=bool(prefix))
                warnings.append(
                    f"{tls.identity.path} has several keys: {list(choice.chains)!r:.500}. {prefix}{KEY_ALIAS} is set "
                    f"to {alias!r}, which Kafka's default key manager presents unless its peer asks for another issuer"
                )
                yield prefix + KEY_ALIAS, alias
        except TlsConfigError as error:
            warnings.append(f"the keys were not checked: {error.what}: {error.why}")


def _kafka_realm(examined: Examined) -> Iterator[tuple[str, str]]:
    """Yields the setting that names the servers' realm, if Kafka takes it from [domain_realm]."""
    if examined.sasl is not None and (principal := examined.sasl.server_principal):
        from quorate.network.security.kerberos.selection import kafka_realm

        realms = {kafka_realm(principal, server.host) for server in examined.servers}
        if len(realms) == 1 and None not in realms:
            yield next(iter(examined.tls), "") + KERBEROS_SERVICE, f"{principal}@{realms.pop()}"
