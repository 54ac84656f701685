"""Reads the JAAS file and the Kerberos keys: how clients authenticate with SASL (shell).

The file's section for the server has one login module. It decides between DIGEST-MD5 and Kerberos, as in ZooKeeper.
"""

import os
from collections.abc import Mapping
from typing import Final

import attrs
import structlog

from quorate.ensemble.config.ignored_security import JAAS_FILE
from quorate.ensemble.config.key_reader import KeyReader, read_named_file
from quorate.ensemble.peer_logins.settings import JaasSections
from quorate.ensemble.settings import KerberosSettings
from quorate.network.security import jaas
from quorate.network.security.kerberos import library
from quorate.network.security.kerberos.sasl import KerberosError
from quorate.network.security.kerberos_names import DEFAULT_RULES, NameMapping, Rules, parse_rules
from quorate.server.config.settings import SettingProblem

QUORUM_SERVER_SECTION: Final = "quorum.auth.server.saslLoginContext"
SET_PROPERTY: Final = "Add -DNAME=VALUE to SERVER_JVMFLAGS, or write the value itself"
_REMOVE_HOST: Final = "kerberos.removeHostFromPrincipal"
_REMOVE_REALM: Final = "kerberos.removeRealmFromPrincipal"
_RULES: Final = "security.auth_to_local"

_log = structlog.get_logger("kerberos")


@attrs.frozen(kw_only=True)
class ClientSaslSettings:
    """The SASL mechanism for clients: DIGEST-MD5 users or Kerberos. At most one of the fields is set."""

    users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    kerberos: KerberosSettings | None = None

    @property
    def are_offered(self) -> bool:
        return bool(self.users) or self.kerberos is not None


def read_client_sasl_settings(keys: KeyReader) -> ClientSaslSettings:
    """Reads the JAAS file. If that asks for Kerberos, it also checks that the keytab has the member's key."""
    section = keys.read("sasl.serverconfig", str, "Server")
    _warn_of_default_file(keys)
    sasl_settings: ClientSaslSettings | None = keys.read(
        JAAS_FILE, lambda value: _read_jaas_file(keys, value, section), None, on_error=keys.refuse
    )
    if sasl_settings is not None and sasl_settings.kerberos is not None:
        return sasl_settings
    is_unusable = sasl_settings is None and keys.is_given(JAAS_FILE)
    for key in filter(keys.is_given, (_REMOVE_HOST, _REMOVE_REALM, _RULES)):
        if is_unusable and JAAS_FILE not in keys.problems:
            # An unusable JAAS file that a flag names may be meant for another program. But this key shows that the
            # member needs it.
            keys.read_text(key)
            keys.refuse(key, f"It needs Kerberos, which {JAAS_FILE} could not set up; its warning says why.")
        else:
            keys.ignore(key, f"no JAAS file ({JAAS_FILE}) sets up Kerberos")
    return sasl_settings or ClientSaslSettings()


def _warn_of_default_file(keys: KeyReader) -> None:
    """Warns if Java's fallback JAAS file exists in the user's home. It may be another program's, so it is not read."""
    home = keys.read_property("user.home")
    if home is None or keys.is_given(JAAS_FILE):
        return
    path = os.path.join(home, ".java.login.config")
    if os.path.isfile(path):
        why = f"it is ignored. If it is meant for this server, name it in {JAAS_FILE}"
        keys.warnings.append(SettingProblem(origin=path, key="(the whole file)", why=why, is_warning=True))


def _read_jaas_file(keys: KeyReader, value: str, section: str) -> ClientSaslSettings:
    """Reads the JAAS section for client authentication. Raises ValueError, like a parser."""
    text = read_named_file(value, strict=False)
    if _is_only_for_members(keys, text, section):
        return ClientSaslSettings()
    try:
        entry = jaas.server_entry(text, section, keys.read_property)
    except jaas.UnsetPlaceholder as error:
        # The file is meant for this server, so it stops the start even as a flag, as it stops Apache's.
        keys.problem(JAAS_FILE, f"{error}. {SET_PROPERTY}.")
        return ClientSaslSettings()
    if entry is None:
        return ClientSaslSettings()
    if entry.module != jaas.KERBEROS:
        return ClientSaslSettings(users=entry.users)
    server_key = load_kerberos_key(entry, section, "zookeeper")
    names = NameMapping(
        default_realm=library.default_realm(),
        rules=_read_rules(keys),
        removes_host=_is_exactly_true(keys, _REMOVE_HOST),
        removes_realm=_is_exactly_true(keys, _REMOVE_REALM),
    )
    _warn_of_kerberos_setup(keys, server_key.realm, names.default_realm)
    return ClientSaslSettings(kerberos=KerberosSettings(new_context=server_key.new_context, names=names))


def _is_only_for_members(keys: KeyReader, text: str, section: str) -> bool:
    """Tells whether the file lacks the clients' section because it is only for authentication between members."""
    if keys.is_given("sasl.serverconfig") or jaas.has_section(text, section):
        return False
    return jaas.has_section(text, keys.read(QUORUM_SERVER_SECTION, str, JaasSections().server))


def warn_of_renewal(why: str) -> None:
    _log.warning("a Kerberos credential was not renewed", why=why)


def load_kerberos_key(entry: jaas.LoginEntry, section: str, service: str) -> library.ServerKey:
    """Loads the key that a Kerberos section names. Raises ValueError, whose message uses `service` as an example."""
    if entry.keytab is None or entry.principal is None:
        raise ValueError(
            f'For Kerberos, the section {section} needs useKeyTab=true, keyTab="FILE" and principal="{service}/HOST"'
        )
    try:
        return library.ServerKey(entry.keytab, entry.principal, warn_of_renewal)
    except KerberosError as error:
        raise ValueError(str(error)) from None


def _is_exactly_true(keys: KeyReader, key: str) -> bool:
    """Reads a switch as Apache ZooKeeper does, because existing ACLs name the identities that it has given."""
    if not keys.read_switch(key):
        return False
    if keys.read_text(key) != "true":
        keys.ignore(key, "only the value true, in lower case, turns it on in Apache's server")
        return False
    return True


def _read_rules(keys: KeyReader) -> Rules:
    """Returns the `auth_to_local` rules.

    An empty value means no rule, as in Apache ZooKeeper. With DEFAULT, two principals could share an identity.
    """
    rules: Rules = keys.read(_RULES, parse_rules, () if _RULES in keys.texts else DEFAULT_RULES)
    return rules


def _warn_of_kerberos_setup(keys: KeyReader, realm: str, default_realm: str) -> None:
    """Warns of a different default realm or an unwritable replay cache.

    Java's Kerberos does not need these, so a machine that has run Apache ZooKeeper may lack them.
    """
    if realm != default_realm:
        keys.warn(
            JAAS_FILE,
            f"the member's realm is {realm}, but the default realm is {default_realm or 'not set'}, so the rule "
            f"DEFAULT gives no short name to the clients of {realm}. If they need one, let KRB5_CONFIG name their "
            "krb5.conf",
        )
    folder = library.unwritable_replay_folder()
    if folder is not None:
        keys.warn(
            JAAS_FILE,
            f"authentication fails if Kerberos cannot write its replay cache, and {folder} is not writable. "
            "Let KRB5RCACHEDIR name a writable folder",
        )
