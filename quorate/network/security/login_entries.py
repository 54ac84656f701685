"""Selects the JAAS entry of a listener or a client, and warns where Kafka would select or read it differently."""

import contextlib
import re
from typing import Final

from quorate.network.security.jaas import (
    FILE_KEY,
    KERBEROS,
    MODULES,
    PLAIN,
    SCRAM,
    LoginEntry,
    parse_login_entry,
)
from quorate.network.security.oauth_settings import OAUTH_MODULE
from quorate.network.security.values import OtherIdentity, SecurityValues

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
"""The options that select no identity. All others get a warning."""


def select_entry(config: SecurityValues, module: str) -> LoginEntry | None:
    """Returns the entry for a mechanism, or reports why there is none. `config` has the mechanism's prefix."""
    in_kafka = _displaced_entry(config, module)
    try:
        entry = in_kafka if in_kafka is not None and config.follows_kafka else _nearest_entry(config, module)
    except ValueError as error:
        config.problem(JAAS_KEY, f"{error}.")
        return None
    if entry is in_kafka:
        config.warn(JAAS_KEY, f"it is ignored, as in Kafka; {_describe(entry)} is used")
    elif in_kafka is not None and entry != in_kafka:
        why = (
            f"Quorate uses {_describe(entry)}, but Kafka would ignore this key and use {_describe(in_kafka)}. "
            f"Remove the key, or rename it to {config.kafka_jaas_key}"
        )
        config.warn(JAAS_KEY, OtherIdentity(why))
    for option in entry.options:
        if not re.fullmatch(f"{IMPLEMENTED[module]}|{_HARMLESS}", option, re.DOTALL):
            # A stray quotation mark can turn a part of a password into an option.
            name = (
                f"the option {option}" if re.fullmatch(r"[A-Za-z._]{1,60}", option) else "an unknown option"
            )
            config.warn(JAAS_KEY, f"{name} of {module.rpartition('.')[2]} is ignored")
    config.entries[config.kafka_jaas_key] = entry
    return entry


def warn_of_other_user(config: SecurityValues, entry: LoginEntry) -> None:
    if entry.other_user is not None:
        why = (
            f"Quorate connects with {_describe(entry)}, but Kafka would send either user of that section. "
            "Leave a username in only one of its entries"
        )
        config.warn(JAAS_KEY, OtherIdentity(why))


def _displaced_entry(config: SecurityValues, module: str) -> LoginEntry | None:
    """Returns Kafka's entry, if it has one, and Quorate finds a key that Kafka ignores."""
    if config.has(JAAS_KEY) and config.key_of(JAAS_KEY) != config.kafka_jaas_key:
        text = config.exact(config.kafka_jaas_key)
        with contextlib.suppress(ValueError):
            return config.file_entry(module) if text is None else parse_login_entry(text, (module,))
    return None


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
