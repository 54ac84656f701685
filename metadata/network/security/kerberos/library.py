"""Tickets and keytabs, through the optional package gssapi and the system's Kerberos library (shell).

That library reads /etc/krb5.conf, or the file that KRB5_CONFIG names. A client may wait for the KDC. A server never
contacts it: for each login it reads its keytab, and notes the ticket in a replay cache.
"""

import contextlib
import importlib
import os
import pathlib
import re
import socket
from collections.abc import Iterator
from typing import Any, Final

import attrs

from quorate.metadata.network.security.kerberos.sasl import KdcUnreachable, KerberosError, SecurityContext

_HOST_PATTERN: Final = "_HOST"
_SERVICE: Final = "zookeeper"
_FILE_PREFIX: Final = re.compile(r"\AFILE:", re.IGNORECASE)
"""Java and MIT's tools both take a keytab's name with it."""
_KRB5_KDC_UNREACH: Final = 0x96C73A9C
_NOT_INSTALLED: Final = (
    "Kerberos needs the package gssapi, which cannot be imported ({error}). Install Quorate with its extra "
    "[kerberos], or run: pip install gssapi. On Linux that needs a C compiler, and the headers of Python and of "
    "Kerberos (libkrb5-dev or krb5-devel)"
)


def _gssapi() -> Any:
    """Returns the package's plain functions. Its classes would put off an error until the next call."""
    try:
        return importlib.import_module("gssapi.raw")
    except ImportError as error:
        raise KerberosError(_NOT_INSTALLED.format(error=error)) from None


@contextlib.contextmanager
def _explained(what: str) -> Iterator[None]:
    """Turns an error of the library into a KerberosError that begins with `what`."""
    gssapi = _gssapi()
    try:
        yield
    except gssapi.GSSError as error:
        # The minor code is that of Kerberos, and says more than the major one, which is mostly "Unspecified failure".
        if error.min_code:
            reasons = error.get_all_statuses(error.min_code, False)
        else:
            reasons = error.get_all_statuses(error.maj_code, True)
        if reasons == [os.strerror(0)]:  # The library says "Success" of a token that is cut short.
            reasons = ["the token is malformed"]
        failure = KdcUnreachable if error.min_code == _KRB5_KDC_UNREACH else KerberosError
        raise failure(f"{what}: {'; '.join(reasons):.300}") from None


def _principal_name(principal: str) -> Any:
    gssapi = _gssapi()
    return gssapi.import_name(principal.encode(), gssapi.NameType.kerberos_principal)


def _name_text(name: Any) -> str:
    try:
        return str(_gssapi().display_name(name, name_type=False).name.decode())
    except UnicodeDecodeError:
        raise KerberosError("the principal is not in UTF-8") from None


def _with_host(principal: str, host: str | None = None) -> str:
    """Replaces the component `_HOST`, as Hadoop does. Without `host`, it stands for this machine's full name."""
    name, at_sign, realm = principal.partition("@")
    service, _, instance = name.partition("/")
    if instance != _HOST_PATTERN:
        return principal
    if host is None:
        host = socket.getfqdn()
    return f"{service}/{host.lower()}{at_sign}{realm}"


def _check_readable(keytab: str) -> None:
    """Raises KerberosError with the system's reason. The library would only say that it has found no key."""
    try:
        pathlib.Path(_FILE_PREFIX.sub("", keytab)).open("rb").close()
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise KerberosError(f"The keytab {keytab} cannot be read: {reason}") from None


def _keytab_name(keytab: str) -> bytes:
    return b"FILE:" + os.fsencode(os.path.abspath(_FILE_PREFIX.sub("", keytab)))


def default_realm() -> str:
    """Returns the `default_realm` of krb5.conf. It is empty if there is none, as in ZooKeeper."""
    gssapi = _gssapi()
    try:
        name = gssapi.canonicalize_name(_principal_name(_SERVICE), gssapi.MechType.kerberos)
    except gssapi.GSSError:
        return ""
    return _name_text(name).partition("@")[2]


def unwritable_replay_folder() -> str | None:
    """Returns the default folder of MIT's replay cache, if this process cannot write there."""
    if "KRB5RCACHENAME" in os.environ or "KRB5RCACHETYPE" in os.environ:
        return None
    folder = os.environ.get("KRB5RCACHEDIR") or os.environ.get("TMPDIR") or "/var/tmp"
    return None if os.access(folder, os.W_OK) else folder


class _Context:
    """What the `SecurityContext` of both sides has in common."""

    def __init__(self, credentials: Any) -> None:
        self.client_principal: str | None = None
        self._credentials = credentials
        self._context: Any = None

    def wrap(self, message: bytes) -> bytes:
        with _explained("a message cannot be signed"):
            return bytes(_gssapi().wrap(self._context, message, confidential=False).message)

    def unwrap(self, token: bytes) -> bytes:
        with _explained("a signature is wrong"):
            return bytes(_gssapi().unwrap(self._context, token).message)


class _ServerContext(_Context):
    def step(self, token: bytes) -> bytes:
        with _explained("the ticket is not accepted"):
            result = _gssapi().accept_sec_context(token, self._credentials, self._context)
            self._context = result.context
            if not result.more_steps:
                self.client_principal = _name_text(result.initiator_name)
        return result.token or b""


class _ClientContext(_Context):
    def __init__(self, credentials: Any, server: Any) -> None:
        super().__init__(credentials)
        self._server = server

    def step(self, token: bytes) -> bytes:
        gssapi = _gssapi()
        with _explained(f"Kerberos gives no login at {_name_text(self._server)}"):
            result = gssapi.init_sec_context(
                self._server,
                self._credentials,
                self._context,
                mech=gssapi.MechType.kerberos,
                flags=[gssapi.RequirementFlag.mutual_authentication, gssapi.RequirementFlag.integrity],
                input_token=token or None,
            )
            self._context = result.context
            if not result.more_steps:
                self.client_principal = _name_text(gssapi.inquire_context(result.context).initiator_name)
        return result.token or b""


class ServerKey:
    """The key of a server's principal. The keytab is read at each login, so a new key needs no restart."""

    def __init__(self, keytab: str, principal: str) -> None:
        """Raises KerberosError if the package is missing, or the keytab has no key of the principal."""
        gssapi = _gssapi()
        _check_readable(keytab)
        principal = _with_host(principal)
        with _explained(f"The keytab {keytab} has no usable key of {principal}"):
            self._credentials = gssapi.acquire_cred_from(
                {b"keytab": _keytab_name(keytab)},
                _principal_name(principal),
                mechs=[gssapi.MechType.kerberos],
                usage="accept",
            ).creds
            name = gssapi.canonicalize_name(_principal_name(principal), gssapi.MechType.kerberos)
        self.realm: Final = _name_text(name).rpartition("@")[2]

    def new_context(self) -> SecurityContext:
        return _ServerContext(self._credentials)


@attrs.frozen(kw_only=True)
class ClientKey:
    """Where a client's tickets come from: a keytab, or else the ticket cache that `kinit` fills."""

    keytab: str | None = None
    principal: str | None = None
    server_principal: str | None = None
    """None stands for the service `zookeeper` on the server's host, whose name krb5.conf may have looked up."""

    def check(self) -> None:
        """Raises KerberosError if the package is missing, or the keytab lacks the key. It does not ask the KDC."""
        _gssapi()
        if self.keytab is not None and self.principal is not None:
            ServerKey(self.keytab, self.principal)  # A login would only say that there is no ticket cache.

    def drop_server_tickets(self) -> None:
        """Makes the next login with the keytab ask for a new ticket, because a server has refused the cached one.

        A server with a new key would otherwise refuse every session of this process, until that ticket expires.
        """
        if self.keytab is None:
            return
        gssapi = _gssapi()
        with contextlib.suppress(
            gssapi.GSSError
        ):  # Without the KDC, the cached tickets are all that there is.
            unused = self._acquire_by_keytab(self.keytab, self._cache_name() + b":unused")
            gssapi.store_cred_into({b"ccache": self._cache_name()}, unused, usage="initiate", overwrite=True)

    def new_context(self, host: str) -> SecurityContext:
        """Begins a login at the server on `host`. With a keytab, it gets a new ticket if the last one is old."""
        gssapi = _gssapi()
        with _explained("there is no Kerberos ticket"):
            if self.server_principal is None:
                server = gssapi.import_name(f"{_SERVICE}@{host}".encode(), gssapi.NameType.hostbased_service)
            else:
                server = _principal_name(_with_host(self.server_principal, host))
            return _ClientContext(self._acquire_credentials(), server)

    def _acquire_credentials(self) -> Any:
        if self.keytab is not None:
            return self._acquire_by_keytab(self.keytab, self._cache_name())
        gssapi = _gssapi()
        return gssapi.acquire_cred(self._name(), mechs=[gssapi.MechType.kerberos], usage="initiate").creds

    def _acquire_by_keytab(self, keytab: str, cache: bytes) -> Any:
        gssapi = _gssapi()
        store = {b"client_keytab": _keytab_name(keytab), b"ccache": cache}
        return gssapi.acquire_cred_from(
            store, self._name(), mechs=[gssapi.MechType.kerberos], usage="initiate"
        ).creds

    def _name(self) -> Any:
        return None if self.principal is None else _principal_name(_with_host(self.principal))

    def _cache_name(self) -> bytes:
        """A cache in memory leaves the user's own tickets alone. This process has one for each key."""
        return b"MEMORY:quorate:%b:%b" % (_keytab_name(self.keytab or ""), str(self.principal).encode())
