"""Selects the JAAS entry of a listener or a client, and rejects settings from which Kafka would select another one.

Kafka ignores a node's `sasl.jaas.config` without `listener.name.NAME.MECHANISM.` before it. Quorate uses such a key if
it is the only source. If the JAAS file is missing, or its section has another entry, the configuration is refused. So
is a section with two usernames, of which Kafka would send either.
"""

import re
from typing import Final

from quorate.network.security.jaas import (
    FILE_KEY,
    KERBEROS,
    MODULES,
    PLAIN,
    SCRAM,
    LoginEntry,
    NoSection,
    parse_login_entry,
)
from quorate.network.security.oauth_settings import OAUTH_MODULE
from quorate.network.security.values import SecurityValues

JAAS_KEY: Final = "sasl.jaas.config"
IMPLEMENTED: Final = {
    PLAIN: r"username|password|user_.*",
    SCRAM: r"username|password|tokenauth",
    KERBEROS: r"principal|useKeyTab|keyTab|useTicketCache|ticketCache|serviceName",
    OAUTH_MODULE: r"clientId|clientSecret|scope|extension_.*|quorate\.ssl\.keystore\.alias"
    r"|ssl\.((key|trust)store\.(location|password|type)|keystore\.(key|certificate\.chain)|truststore\.certificates"
    r"|key\.password|protocol|enabled\.protocols)",
}
"""The options of each login module that work as in Kafka."""
_HARMLESS: Final = (
    r"debug|serviceName|storeKey|doNotPrompt|isInitiator|refreshKrb5Config|renewTGT|renewTicket|client"
    r"|tryFirstPass|storePass|clearPass"
)
"""The options that are silently ignored, because they do not affect the identity. Other ignored ones get a warning."""


def select_entry(config: SecurityValues, module: str) -> LoginEntry | None:
    """Returns the entry for a mechanism, or reports why there is none. `config` has the mechanism's prefix."""
    try:
        entry = _nearest_entry(config, module)
        if config.has(JAAS_KEY) and config.key_of(JAAS_KEY) != config.kafka_jaas_key:
            _reject_other_source(config, entry)
    except ValueError as error:
        config.problem(JAAS_KEY, f"{error}.")
        return None
    for option in entry.options:
        if not re.fullmatch(f"{IMPLEMENTED[module]}|{_HARMLESS}", option, re.DOTALL):
            # A stray quotation mark can turn a part of a password into an option.
            name = (
                f"the option {option}" if re.fullmatch(r"[A-Za-z._]{1,60}", option) else "an unknown option"
            )
            config.warn(JAAS_KEY, f"{name} of {module.rpartition('.')[2]} is ignored")
    config.entries[config.kafka_jaas_key] = entry
    return entry


def reject_other_user(config: SecurityValues, entry: LoginEntry) -> None:
    if entry.other_user is not None:
        why = (
            f"Kafka would send either user of {_describe(entry)}. "
            f"Leave a username in only one entry of that section, or set {config.kafka_jaas_key}."
        )
        config.problem(JAAS_KEY, why)


def _reject_other_source(config: SecurityValues, entry: LoginEntry) -> None:
    """Checks an entry that comes from a key that Kafka ignores.

    Raises ValueError if Kafka would find a different entry elsewhere, and so authenticate as somebody else.
    """
    text, module = config.exact(config.kafka_jaas_key), entry.module
    remedy = f"Remove this key, or rename it to {config.kafka_jaas_key}"
    try:
        in_kafka = config.file_entry(module) if text is None else parse_login_entry(text, (module,))
    except NoSection:
        return
    except ValueError as error:
        raise ValueError(f"Kafka would ignore this key. {error}. {remedy}") from None
    if in_kafka is not None and in_kafka != entry:
        raise ValueError(
            f"It has {_describe(entry)}, but Kafka would ignore this key and use {_describe(in_kafka)}. {remedy}"
        )


def _nearest_entry(config: SecurityValues, module: str) -> LoginEntry:
    """Returns the entry of the most specific key, or else of the JAAS file. Raises ValueError."""
    text = config.text(JAAS_KEY)
    # A key without the mechanism's prefix may be meant for another mechanism.
    is_for_other = module not in (text or "") and not config.has_own(JAAS_KEY)
    entry = config.file_entry(module) if text is None or is_for_other else None
    if entry is None and text is not None:
        entry = parse_login_entry(text, MODULES if module in MODULES else (module,))
    if entry is None:
        raise ValueError(
            f'It is missing. It must be: {module} required option="value" ...; '
            f"Or name a JAAS file in {FILE_KEY}, or with -Djava.security.auth.login.config in KAFKA_OPTS"
        )
    if entry.module != module:
        raise ValueError(f"This mechanism needs the login module {module}, not {entry.module}")
    return entry


def _describe(entry: LoginEntry) -> str:
    """Names an entry by its users, without secrets."""
    user = "a delegation token" if entry.by_token else entry.username or "no user"
    if entry.module == KERBEROS:
        user = entry.principal or f"the ticket cache {entry.options.get('ticketCache', 'of kinit')}"
    admitted = f" (which admits {', '.join(entry.users):.300})" if entry.users else ""
    source = f" in the JAAS file's section {entry.section}" if entry.section else ""
    source += f" (beside that of {entry.other_user:.300})" if entry.other_user else ""
    return f"the entry of {user:.300}{admitted}{source}"
