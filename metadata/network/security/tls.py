"""Reads keystores and truststores, and makes TLS contexts of them (shell).

A store is read once into memory. So the bytes that were checked are the bytes that are used, even if the file changes
in between.
"""

import errno
import pathlib
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from quorate.metadata import system
from quorate.metadata.network.security.settings import Pem, TlsSettings

_MAX_STORE_BYTES: Final = 16 * 1024 * 1024
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_CLIENT_AUTH: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}


class TlsConfigError(Exception):
    """Unusable certificates or keys; the text has the file, the reason and the remedy."""


@attrs.frozen(kw_only=True)
class Store:
    """The content of a keystore or a truststore."""

    where: str
    pem: bytes = attrs.field(repr=False)
    password: str | None = attrs.field(default=None, repr=False)


@attrs.frozen(kw_only=True)
class Stores:
    """A keystore and a truststore; None: it is not configured."""

    keystore: Store | None = None
    truststore: Store | None = None


def read_stores(settings: TlsSettings, in_use: Stores | None = None) -> Stores:
    """`in_use`: what was read before. A pipe can be read only once, so its store stays.

    Raises:
        TlsConfigError: a file cannot be read.
    """
    in_use = in_use or Stores()
    return Stores(
        keystore=_read(settings.identity, in_use.keystore),
        truststore=_read(settings.trusted, in_use.truststore),
    )


def _read(pem: Pem | None, in_use: Store | None) -> Store | None:
    if pem is None:
        return None
    if pem.path is None:
        return Store(where="the configuration", pem=(pem.text or "").encode(), password=pem.password)
    try:
        if in_use is not None and _is_read_once(pem.path, in_use):
            return in_use
        with pem.path.open("rb") as file:
            content = file.read(_MAX_STORE_BYTES + 1)
    except OSError as error:
        raise _unreadable(str(pem.path), error.strerror) from None
    if len(content) > _MAX_STORE_BYTES:
        raise _unreadable(str(pem.path), f"it has more than {_MAX_STORE_BYTES} bytes")
    return Store(where=str(pem.path), pem=content, password=pem.password)


def _is_read_once(path: pathlib.Path, in_use: Store) -> bool:
    return in_use.where == str(path) and (path.is_fifo() or path.is_char_device())


def _unreadable(where: str, why: str | None) -> TlsConfigError:
    return TlsConfigError(
        f"Cannot read {where}\n"
        f"  why: {why}\n"
        "  what to do: make sure that the file exists and that this user may read it, or change "
        "ssl.keystore.location / ssl.truststore.location"
    )


def make_context(settings: TlsSettings, stores: Stores, *, serves: bool) -> ssl.SSLContext:
    """One side's context.

    Raises:
        TlsConfigError: a store is malformed, or the key does not belong to the certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if serves else ssl.PROTOCOL_TLS_CLIENT)
    chosen = [_VERSIONS[version] for version in settings.versions]
    context.minimum_version, context.maximum_version = min(chosen), max(chosen)
    if serves:
        context.verify_mode = _CLIENT_AUTH[settings.client_auth]
    else:
        context.check_hostname = settings.check_host
    if stores.keystore is not None:
        _load_keystore(context, stores.keystore)
    if stores.truststore is not None:
        with _as_file(stores.truststore, "CA certificates") as path:
            context.load_verify_locations(cafile=path)
    if not serves and (stores.truststore is None or settings.trusts_system):
        context.load_default_certs()
    return context


def _load_keystore(context: ssl.SSLContext, store: Store) -> None:
    def ask() -> str:
        raise TlsConfigError(
            f"The key in {store.where} is encrypted, and there is no password for it\n"
            "  what to do: set ssl.key.password"
        )

    with _as_file(store, "a certificate with its key") as chain, system.memory_file(store.pem) as key:
        context.load_cert_chain(chain, key, password=ask if store.password is None else store.password)


@contextmanager
def _as_file(store: Store, what: str) -> Iterator[str]:
    """A file in memory that can be opened once, for OpenSSL. Errors of the block become TlsConfigError."""
    try:
        with system.memory_file(store.pem) as path:
            yield path
    except OSError as error:
        if isinstance(error, ssl.SSLError):
            reason = error.reason or str(error)
        elif error.errno == errno.ESPIPE:  # for a pipe, Python reports this instead of OpenSSL's error
            reason = "the key is malformed, has another password, or belongs to another certificate"
        else:
            raise _unreadable(store.where, error.strerror) from None
        raise TlsConfigError(
            f"Cannot read {what} from {store.where}\n"
            f"  why: {reason.replace('_', ' ').lower()}\n"
            "  what to do: use PEM: -----BEGIN CERTIFICATE----- blocks, first the node's own and then its "
            "issuers; a keystore also needs -----BEGIN PRIVATE KEY----- in the same file"
        ) from None
