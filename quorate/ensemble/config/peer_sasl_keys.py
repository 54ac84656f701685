"""Reads the keys `quorum.auth.*` and their JAAS sections: how members authenticate to each other (shell).

Three switches turn SASL on. Each needs the one before it, and a running ensemble takes them in this order:

    enableSasl           the member authenticates a peer that offers SASL
    learnerRequireSasl   it authenticates to its peers, and talks to none that cannot check that
    serverRequireSasl    it serves no unauthenticated peer
"""

import itertools
from typing import Final

from quorate.ensemble.config.ignored_security import JAAS_FILE
from quorate.ensemble.config.key_reader import KeyReader, read_named_file
from quorate.ensemble.config.sasl_keys import (
    QUORUM_SERVER_SECTION,
    SET_PROPERTY,
    load_kerberos_key,
    warn_of_renewal,
)
from quorate.ensemble.config.values import MAX_INT
from quorate.ensemble.peer_logins import settings
from quorate.ensemble.peer_logins.settings import (
    ENABLE,
    LEARNER_REQUIRES,
    SERVER_REQUIRES,
    SERVICE_PRINCIPAL,
    Admission,
    JaasSections,
    PeerSaslSettings,
)
from quorate.network.security import jaas
from quorate.network.security.client_authentication import Account
from quorate.network.security.kerberos.library import ClientKey
from quorate.network.security.kerberos.quorum_port import THREADS
from quorate.network.security.salted import is_scram_password, is_scram_user

_SWITCHES: Final = (ENABLE, LEARNER_REQUIRES, SERVER_REQUIRES)
_LEARNER_SECTION: Final = "quorum.auth.learner.saslLoginContext"
_THREADS: Final = "quorum.cnxn.threads.size"
_KERBEROS_KEYS: Final = (SERVICE_PRINCIPAL, _THREADS)
_DEFAULT_SERVICE_PRINCIPAL: Final = "zkquorum/localhost"


def read_peer_sasl_settings(keys: KeyReader, *, has_peers: bool) -> PeerSaslSettings | None:
    """Returns the SASL settings between members, or None if they do not use SASL.

    An unusable JAAS file prevents startup, even if a JVM flag names it.
    """
    for needed, switch in itertools.pairwise(_SWITCHES):
        if keys.read_switch(switch) and not keys.read_switch(needed):
            keys.problem(switch, f"It needs {needed}=true.")
    other_keys = (QUORUM_SERVER_SECTION, _LEARNER_SECTION, *_KERBEROS_KEYS)
    if not keys.read_switch(ENABLE):
        _ignore(keys, other_keys, f"{ENABLE} is not true")
        return None
    if not has_peers:
        _ignore(keys, (ENABLE, *other_keys), "a standalone server has no quorum port")
        return None
    defaults = JaasSections()
    sections = JaasSections(
        server=keys.read(QUORUM_SERVER_SECTION, str, defaults.server),
        learner=keys.read(_LEARNER_SECTION, str, defaults.learner),
    )
    for key in _KERBEROS_KEYS:
        keys.read_text(key)  # so that it is not reported as unknown if the file is unusable
    if not keys.is_given(JAAS_FILE):
        why = f"It needs {JAAS_FILE}: a JAAS file with the sections {sections.server} and {sections.learner}."
        keys.problem(ENABLE, why)
    sasl_settings: PeerSaslSettings | None = keys.read(
        JAAS_FILE, lambda path: _read_file(keys, path, sections), None
    )
    return sasl_settings


def _ignore(keys: KeyReader, names: tuple[str, ...], why: str) -> None:
    for key in names:
        if key in keys.texts:
            keys.ignore(key, why)


def _read_file(keys: KeyReader, path: str, sections: JaasSections) -> PeerSaslSettings:
    """Reads the members' sections of the JAAS file. Raises ValueError, like a parser.

    The learner's section is checked even before it is used, as in ZooKeeper.
    """
    text = read_named_file(path, strict=False)
    server = _jaas_entry(keys, text, sections.server)
    learner = _jaas_entry(keys, text, sections.learner)
    uses_kerberos = server.module == jaas.KERBEROS
    if uses_kerberos != (learner.module == jaas.KERBEROS):
        raise ValueError(f"The sections {sections.server} and {sections.learner} need the same login module")
    read_sections = _read_keytabs if uses_kerberos else _read_passwords
    admission, account = read_sections(keys, server, learner, sections)
    return PeerSaslSettings(
        admission=admission,
        is_required=keys.read_switch(SERVER_REQUIRES),
        account=account if keys.read_switch(LEARNER_REQUIRES) else None,
    )


def _jaas_entry(keys: KeyReader, text: str, section: str) -> jaas.LoginEntry:
    try:
        entry = jaas.section_entry(text, section, keys.read_property)
    except jaas.UnsetPlaceholder as error:
        raise ValueError(f"{error}. {SET_PROPERTY}") from None
    if entry is None:
        raise ValueError(f"It has no section {section}, which {ENABLE} needs")
    return entry


def _read_passwords(
    keys: KeyReader, server: jaas.LoginEntry, learner: jaas.LoginEntry, sections: JaasSections
) -> tuple[Admission, Account]:
    if not server.users:
        raise ValueError(f'The section {sections.server} has no user; add user_NAME="PASSWORD"')
    if learner.username is None or learner.password is None:
        raise ValueError(f'The section {sections.learner} needs username="NAME" and password="PASSWORD"')
    for user, password in server.users.items():
        _check_user(user, password, sections.server)
    _check_user(learner.username, learner.password, sections.learner)
    if server.users.get(learner.username) != learner.password:
        why = (
            f"a member with the same file would reject this member's credentials. {sections.password_advice}"
        )
        keys.warn(JAAS_FILE, why)
    _ignore(keys, _KERBEROS_KEYS, "the members authenticate with passwords")
    admission = settings.admission_by_password(server.users, sections)
    return admission, settings.account_by_password(learner, sections)


def _check_user(user: str, password: str, section: str) -> None:
    if not is_scram_user(user):
        raise ValueError(f"In the section {section}, SCRAM cannot use the name {user!r:.100}. Use ASCII")
    if not is_scram_password(password):
        raise ValueError(
            f"In the section {section}, the password of {user:.100} is empty, or has a character that SCRAM "
            "forbids, such as a control character"
        )


def _read_keytabs(
    keys: KeyReader, server: jaas.LoginEntry, learner: jaas.LoginEntry, sections: JaasSections
) -> tuple[Admission, Account]:
    """Checks that both keytabs have their keys. The KDC is not asked, so the member also starts while that is down."""
    server_key = load_kerberos_key(server, sections.server, "zkquorum")
    load_kerberos_key(learner, sections.learner, "zkquorum")
    learner_key = ClientKey(
        keytab=learner.keytab,
        principal=learner.principal,
        server_principal=keys.read(SERVICE_PRINCIPAL, str, _DEFAULT_SERVICE_PRINCIPAL),
        warn=warn_of_renewal,
    )
    threads = max(THREADS, keys.read_number(_THREADS, THREADS, lowest=-MAX_INT))  # as in ZooKeeper
    admission = settings.admission_by_kerberos(server_key, sections)
    return admission, settings.account_by_kerberos(learner_key, sections, threads)
