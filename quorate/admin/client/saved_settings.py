"""Prepares settings to be saved as a profile, or as the configuration that `--write-from` writes.

The saved file must select the same credentials in any shell as Kafka selects from the source in the current one.
Placeholders are resolved only to examine the settings, so no secret is copied.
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
from quorate.server.config import jaas_file, providers
from quorate.server.config.settings import InvalidSettings, RawSettings, Reader, SettingProblem, Text
lazy from quorate.network.security.kerberos.library import cached_principal
lazy from quorate.network.security.kerberos.selection import kafka_realm
lazy from quorate.network.security.tls import TlsConfigError, kafka_key, read_stores

KEY_FORM: Final = re.compile(r"[a-z]+(\.[\w-]+)+")
"""The form of a real key. A line that begins differently may be the continuation of a secret."""
_PATH: Final = re.compile(
    r"(.*\.)?ssl\.\w+\.location|quorate\..*\.(file|keytab|exporter\.config)|keyTab|ticketCache"
)
_NOT_RELATIVE: Final = re.compile(r"""\Z|[/~"']|\$\w|\w+:""")
"""Matches absolute paths, and mistakes that the validation reports."""
_NODE_JAAS_KEY: Final = re.compile(
    r"listener\.name\..+\.(plain|gssapi|oauthbearer|scram-sha-\d+)\.sasl\.jaas\.config"
)


class Examined(NamedTuple):
    """The result of validating some settings as a node or as a client."""

    reader: Reader
    servers: Sequence[Address]
    sasl: SaslClientSettings | None
    tls: Mapping[str, TlsSettings | None]
    """The TLS settings by the prefix of their listener's keys, which is empty for a client. The first entry is the one
    for connections to `servers`.
    """


class Saved(NamedTuple):
    """The settings to save, the reason for each key that was left out, and what is wrong with the rest."""

    raw: RawSettings
    dropped: Mapping[str, str]
    added: Mapping[str, str]
    """The settings that were added to those of the source. None of them is a secret."""
    warnings: Sequence[str]
    problems: Sequence[SettingProblem]


def for_saving(source: RawSettings, examine: Callable[[RawSettings], Examined], *, is_node: bool) -> Saved:
    """Returns the settings in a form that does not depend on the current shell.

    It makes paths absolute, and leaves out unused keys. It adds explicit settings for the environment's JAAS file, and
    for the keystore alias and the Kerberos realm that Kafka would choose.

    Raises:
        InvalidSettings: the saved file would have other credentials than its source has in Kafka.
    """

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
    file = jaas_file.jaas_path(configured, os.environ)
    ignored = [key for key in texts if _is_ignored_by_kafka(key, is_node=is_node)]
    is_only_source = not (is_node or file or JAAS_KEY in texts)
    dropped = {key: "Kafka ignores it" for key in ignored if not (is_only_source and key.endswith(JAAS_KEY))}
    examined = examine(
        attrs.evolve(raw, texts={key: text for key, text in texts.items() if key not in dropped})
    )
    reader = examined.reader
    # Keep the invalid keys, so that an unsupported security setting is reported and not dropped.
    invalid = {problem.key for problem in reader.problems}
    dropped |= {key: why for key, why in reader.unused.items() if key not in invalid}
    if (
        is_node
        and not file
        and any(key.endswith(JAAS_KEY) and key not in texts.keys() - ignored for key in invalid)
    ):
        _reject_ignored_entries({key: texts[key] for key in ignored if key.endswith(JAAS_KEY)})
    warnings = list(_variable_warnings(reader))
    added = dict(
        [*_kafka_keys(examined, warnings), *_kafka_realm(examined), *_entries(reader, absolute, warnings)]
    )
    if file and not configured and (invalid or any(entry.section for entry in reader.login_entries.values())):
        added[jaas.FILE_KEY] = os.path.abspath(file)
    kept = {key: text for key, text in raw.texts.items() if key not in dropped}
    raw = providers.without_unused(attrs.evolve(raw, texts={**kept, **RawSettings.of(added, raw.file).texts}))
    dropped |= {key: "no remaining value uses that provider" for key in kept if key not in raw.texts}
    return Saved(raw, dropped, added, warnings, reader.problems)


def _reject_ignored_entries(ignored: Mapping[str, Text]) -> None:
    why = (
        "Kafka ignores this key, so it has its credentials from a JAAS file. Export that node's KAFKA_OPTS, and "
        f"repeat. To use this key instead, rename it to listener.name.NAME.MECHANISM.{JAAS_KEY} in a copy."
    )
    if ignored:
        raise InvalidSettings(
            SettingProblem(origin=text.origin, key=key, why=why) for key, text in ignored.items()
        )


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


def relative_credentials(entry: jaas.LoginEntry) -> list[str]:
    """Returns the options of a JAAS entry whose credentials depend on the working directory."""
    return [
        name
        for name, value in _implemented(entry).items()
        if "truststore" not in name and _relocated(os.path.abspath, name, value) != value
    ]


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
    """Yields an explicit replacement for each Kerberos JAAS entry that depends on the current shell.

    Entries of other mechanisms contain secrets, so they are not copied, and get a warning instead.
    """
    for key, entry in reader.login_entries.items():
        used = _implemented(entry)
        options = {name: _relocated(partial(absolute, key), name, value) for name, value in used.items()}
        options |= _session_principal(entry, key, reader.raw.file)
        if options == used and not entry.uses_properties:
            continue
        if entry.module == jaas.KERBEROS:
            written = " ".join(f"{name}={jaas.quoted(value)}" for name, value in options.items())
            yield key, f"{entry.module} required {written};"
        else:
            warnings.append(
                f"the JAAS entry for {key} is not copied, and has a relative path or a ${{NAME}} from KAFKA_OPTS. "
                "Write those values out in full, or another shell may use other credentials"
            )


def _implemented(entry: jaas.LoginEntry) -> dict[str, str]:
    pattern = IMPLEMENTED[entry.module]
    return {name: value for name, value in entry.options.items() if re.fullmatch(pattern, name)}


def _session_principal(entry: jaas.LoginEntry, key: str, origin: str) -> dict[str, str]:
    """Returns a `principal` option for a Kerberos entry that takes its user from the cache in KRB5CCNAME.

    That cache may not outlive the login session, and another one could belong to another user.
    """
    is_named = entry.principal or "ticketCache" in entry.options
    if entry.module != jaas.KERBEROS or is_named or "KRB5CCNAME" not in os.environ:
        return {}
    if (principal := cached_principal(None, None)) is None:
        why = (
            "KRB5CCNAME has no ticket, so the user is unknown. Run kinit, or add principal to the JAAS entry."
        )
        raise InvalidSettings([SettingProblem(origin=origin, key=key, why=why)])
    return {"principal": principal}


def _variable_warnings(reader: Reader) -> Iterator[str]:
    uses_kerberos = any(entry.module == jaas.KERBEROS for entry in reader.login_entries.values())
    if uses_kerberos and (path := os.environ.get("KRB5_CONFIG")) not in (None, "/etc/krb5.conf"):
        yield f"KRB5_CONFIG={path} is not saved. Set it wherever these settings are used"


def _kafka_keys(examined: Examined, warnings: list[str]) -> Iterator[tuple[str, str]]:
    """For each keystore with several keys, yields the alias setting that selects the key that Kafka would present."""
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
        realms = {kafka_realm(principal, server.host) for server in examined.servers}
        if len(realms) == 1 and None not in realms:
            yield next(iter(examined.tls), "") + KERBEROS_SERVICE, f"{principal}@{realms.pop()}"
