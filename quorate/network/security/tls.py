"""Reads keystores and truststores, and builds SSL contexts from them (shell).

Each store is copied into memory, and that copy is both checked and used. A concurrent change of the file therefore
cannot bypass the checks.
"""

import errno
import pathlib
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final

import attrs

from quorate.metadata import system
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.network.security.cipher_suites import SUITES
from quorate.network.security.jks import JavaStore
from quorate.network.security.key_choice import KeyChoice
from quorate.network.security.peer_verification import VerifyingContext
from quorate.network.security.settings import CIPHER_SUITES, StoreSource, TlsSettings
from quorate.network.security.store_formats import (
    Block,
    UnusableStore,
    check_layout,
    is_jks,
    is_pkcs12,
    read_pem,
)

if TYPE_CHECKING:
    from quorate.network.security.certificates import Certificate

_MAX_STORE_BYTES: Final = 16 * 1024 * 1024
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_CLIENT_AUTH: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}
_TOO_WEAK: Final = {
    "EE_KEY_TOO_SMALL": "its key is too short",
    "CA_KEY_TOO_SMALL": "the key of an issuer is too short",
    "CA_MD_TOO_WEAK": "a certificate is signed with a weak hash, such as SHA-1 or MD5",
}


class TlsConfigError(ExplainedError):
    """Certificates or keys cannot be used."""

    kind = ErrorKind.SETTINGS


class AmbiguousKey(TlsConfigError):
    """The settings do not say which key of a keystore to present."""


@attrs.frozen(slots=False)
class Store:
    """The content of a keystore or a truststore.

    Decoding is deferred until first use, because a node rereads its stores every second to detect renewals.
    """

    source: StoreSource
    content: bytes = attrs.field(repr=False)

    @property
    def where(self) -> str:
        return str(self.source.path or self.source.keys.location)

    @cached_property
    def pem(self) -> bytes:
        """The store as PEM that OpenSSL can read. Raises TlsConfigError."""
        try:
            if is_pkcs12(self.content):
                return self._from_pkcs12[0]
            if is_jks(self.content):
                return JavaStore(self.content, self.source).pem(with_key=isinstance(self, Keystore))
            blocks = self.blocks()
            if isinstance(self, Truststore):
                check_layout(self.content, blocks, as_zookeeper=self.source.as_zookeeper)
            return b"".join(block.pem for block in blocks)
        except UnusableStore as fault:
            raise self.error(fault) from None

    def blocks(self) -> list[Block]:
        """Returns the blocks of a store. Raises UnusableStore."""
        content = self.pem if is_jks(self.content) or is_pkcs12(self.content) else self.content
        blocks = read_pem(content, str(self.source.path or "FILE"), with_key=isinstance(self, Keystore))
        if not any(block.has_older_encryption for block in blocks):
            return blocks
        from quorate.network.security.store_decoding import with_decrypted_keys

        return list(with_decrypted_keys(blocks, self.source))

    def error(self, fault: UnusableStore) -> TlsConfigError:
        kind = "keystore" if isinstance(self, Keystore) else "truststore"
        return TlsConfigError(f"Cannot read the {kind} in {self.where}", why=fault.why, remedy=fault.remedy)

    @cached_property
    def _from_pkcs12(self) -> tuple[bytes, KeyChoice | None]:
        from quorate.network.security.store_decoding import decode_keystore, truststore_as_pem

        if isinstance(self, Keystore):
            return decode_keystore(self.content, self.source)
        return truststore_as_pem(self.content, self.source), None


class Keystore(Store):
    """A store that holds a certificate, its chain and its private key."""

    def key_choice(self) -> KeyChoice | None:
        """Returns the keys by alias, and the one in use. PEM has no aliases. Raises TlsConfigError."""
        try:
            if is_jks(self.content):
                return JavaStore(self.content, self.source).key_choice()
            return self._from_pkcs12[1] if is_pkcs12(self.content) else None
        except UnusableStore as fault:
            raise self.error(fault) from None

    def password(self) -> str:
        """Returns the password of the key in `pem`. OpenSSL asks for it only if that key is encrypted."""
        if self.source.key_password is None:
            why = "its key is encrypted, and there is no password for it"
            raise self.error(UnusableStore(why, f"set {self.source.keys.key_password}"))
        return self.source.key_password


class Truststore(Store):
    """A store that holds trusted certificates."""


@attrs.frozen(kw_only=True)
class Stores:
    """A keystore and a truststore. Each is None if it is not configured."""

    keystore: Keystore | None = None
    truststore: Truststore | None = None


def read_stores(settings: TlsSettings, in_use: Stores | None = None) -> Stores:
    """Reads the keystore and the truststore. A pipe can be read only once, so its store is taken from `in_use`.

    Raises:
        TlsConfigError: a file cannot be read.
    """
    in_use = in_use or Stores()
    return Stores(
        keystore=_read(Keystore, settings.identity, in_use.keystore),
        truststore=_read(Truststore, settings.trusted, in_use.truststore),
    )


def _read[S: Store](kind: type[S], source: StoreSource | None, in_use: S | None) -> S | None:
    """Reads one store with its current passwords. Returns None if the store is not configured."""
    if source is None:
        return None
    if (reread := source.reread) is not None:
        # A password file may be removed once it was read. The last password then serves further renewals.
        source = source if in_use is None else in_use.source
        with suppress(ValueError):
            source = reread(source)
    if source.path is None:
        return kind(source, (source.text or "").encode(errors="replace"))
    try:
        if in_use is not None and _is_read_once(source.path, in_use):
            return in_use
        with source.path.open("rb") as file:
            content = file.read(_MAX_STORE_BYTES + 1)
    except OSError as error:
        raise _unreadable(source, error.strerror or str(error)) from None
    if len(content) > _MAX_STORE_BYTES:
        raise _unreadable(source, f"it has more than {_MAX_STORE_BYTES} bytes")
    return kind(source, content)


def with_current_passwords(settings: TlsSettings, provided: Callable[[], Mapping[str, str]]) -> TlsSettings:
    """Returns settings whose stores take their passwords from `provided`, by key, each time that they are read.

    `provided` raises ValueError. A password that it leaves out stays as it is.
    """

    def reread(source: StoreSource) -> StoreSource:
        values = provided()
        return attrs.evolve(
            source,
            store_password=values.get(source.keys.store_password, source.store_password),
            key_password=values.get(source.keys.key_password, source.key_password),
        )

    def rereading(source: StoreSource | None) -> StoreSource | None:
        if source is None or source.path is None:  # The text of a key keeps the password that it came with.
            return source
        return attrs.evolve(source, reread=reread)

    return attrs.evolve(settings, identity=rereading(settings.identity), trusted=rereading(settings.trusted))


def _is_read_once(path: pathlib.Path, in_use: Store) -> bool:
    return in_use.source.path == path and (path.is_fifo() or path.is_char_device())


def _unreadable(source: StoreSource, why: str) -> TlsConfigError:
    remedy = (
        f"make sure that the file exists and that this user may read it, or change {source.keys.location}"
    )
    return TlsConfigError(f"Cannot read {source.path}", why=why, remedy=remedy)


def make_context(settings: TlsSettings, stores: Stores, *, serves: bool) -> ssl.SSLContext:
    """Builds the SSL context of a server or a client.

    Raises:
        TlsConfigError: a store is malformed or ambiguous, or the key does not belong to the certificate.
    """
    context = VerifyingContext(ssl.PROTOCOL_TLS_SERVER if serves else ssl.PROTOCOL_TLS_CLIENT)
    context.verify_as(settings)
    chosen = [_VERSIONS[version] for version in settings.versions]
    context.minimum_version, context.maximum_version = min(chosen), max(chosen)
    if settings.cipher_suites:
        _restrict_suites(context, settings)
    if serves:
        context.verify_mode = _CLIENT_AUTH[settings.client_auth]
    if stores.keystore is not None:
        _require_one_key(stores.keystore, stores, serves=serves)
        with _as_file(stores.keystore) as chain, system.memory_file(stores.keystore.pem) as key:
            context.load_cert_chain(chain, key, password=stores.keystore.password)
    if stores.truststore is not None:
        with _as_file(stores.truststore) as path:
            context.load_verify_locations(cafile=path)
    elif not serves:
        context.load_default_certs()
    return context


def _restrict_suites(context: ssl.SSLContext, settings: TlsSettings) -> None:
    """Enables only the listed suites. OpenSSL has a list for each TLS version; a version without a suite is off."""
    for version in settings.versions:
        names = ":".join(SUITES[version][name] for name in settings.cipher_suites if name in SUITES[version])
        try:
            (context.set_ciphersuites if version == "TLSv1.3" else context.set_ciphers)(names)
        except ssl.SSLError:
            raise TlsConfigError(
                f"Cannot apply {CIPHER_SUITES}",
                why=f"this OpenSSL has none of its suites for {version}",
                remedy="list other suites",
            ) from None


def _require_one_key(keystore: Keystore, stores: Stores, *, serves: bool) -> None:
    """Raises AmbiguousKey unless the keystore has only one key, or a setting selects one.

    Java chooses a key in each handshake, but Python's TLS presents the same key to all peers.
    """
    choice, setting = keystore.key_choice(), keystore.source.keys.alias
    remedy = "keep only one key in it"
    if choice is None and keystore.source.alias:
        why = f"{setting} names a key, but this store has no aliases"
        remedy = "remove that setting, or give it the prefix of the listener that needs it"
    elif choice is None and keystore.pem.count(b"PRIVATE KEY-----") > 2:
        why = "it has several keys, which Kafka rejects too"
    elif choice is not None and len(choice.chains) > 1 and not keystore.source.alias:
        keys = (
            f"{alias!r} ({cert.subject})" for alias in choice.chains for cert in _chain(choice, alias)[:1]
        )
        why = f"it has several keys: {', '.join(keys):.2000}"
        if setting:
            in_kafka = kafka_key(choice, stores, serves=serves)
            why += f". Kafka would present {in_kafka!r}, unless its peer asks for another issuer or key type"
            remedy = f"set {setting} to one of them"
    else:
        return
    raise AmbiguousKey(f"Cannot choose the key in {keystore.where}", why=why, remedy=remedy)


def kafka_key(choice: KeyChoice, stores: Stores, *, serves: bool) -> str:
    """Returns the alias of the key that Kafka would present.

    For a client, that depends on which issuers the server trusts. They are assumed to be those that the client trusts.
    """
    trusted = [] if serves or stores.truststore is None else _certificates(stores.truststore.pem)
    requested = {authority.subject for authority in trusted}
    return min(
        choice.chains, key=lambda alias: requested.isdisjoint(cert.issuer for cert in _chain(choice, alias))
    )


def _chain(choice: KeyChoice, alias: str) -> list[Certificate]:
    return _certificates(b"".join(Block("CERTIFICATE", der).pem for der in choice.chains[alias]))


def _certificates(pem: bytes) -> list[Certificate]:
    from quorate.network.security.certificates import parse_certificates  # imports an X.509 parser

    return list(filter(None, parse_certificates(pem)))


@contextmanager
def _as_file(store: Store) -> Iterator[str]:
    """Yields the path of an in-memory PEM copy of the store, which OpenSSL may open once.

    Errors in loading it are converted to TlsConfigError.
    """
    try:
        with system.memory_file(store.pem) as path:
            yield path
    except (ssl.SSLError, ValueError) as error:  # ValueError: a password that OpenSSL cannot take
        raise store.error(_cause(store, error)) from None
    except OSError as error:
        if error.errno == errno.ESPIPE:  # for a pipe, Python reports this instead of OpenSSL's error
            raise store.error(_cause(store, ssl.SSLError(ssl.SSL_ERROR_SSL, "unknown reason"))) from None
        why = f"it cannot be passed to OpenSSL: {error.strerror}"
        raise store.error(UnusableStore(why, "check the limit of open files")) from None


def _cause(store: Store, error: Exception) -> UnusableStore:
    """Finds out why OpenSSL rejected a store, by examining it. OpenSSL reports most problems as "PEM lib"."""
    from quorate.network.security.store_decoding import certificate_fault, keystore_fault

    reason: str = getattr(error, "reason", None) or str(error)
    if reason in _TOO_WEAK:
        return UnusableStore(_TOO_WEAK[reason], "get a certificate with SHA-256, and RSA of 2048 bits or EC")
    fault = None
    if isinstance(error, ssl.SSLError):
        blocks = store.blocks()
        fault = (
            keystore_fault(blocks, store.source) if isinstance(store, Keystore) else certificate_fault(blocks)
        )
    why = f"OpenSSL rejects it: {reason.replace('_', ' ').lower()}"
    return fault or UnusableStore(why, "export it again from its source")
