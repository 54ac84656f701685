"""Wraps the system's Kerberos library, through the optional package gssapi: reads keytabs, obtains and caches
tickets, and creates the GSSAPI contexts of clients and servers (shell).

That library reads /etc/krb5.conf, or the file that KRB5_CONFIG names. A client may wait for the KDC. A server never
contacts it: for each authentication it reads its keytab, and records the ticket in a replay cache.

Unless the server's principal is configured, a client requests a ticket for the service `zookeeper` on the server's
host.

A listener accepts its principal's keys under any key version number. If the KDC rejects a key, a process does not send
it again until the keytab changes, or for five minutes.
"""

import contextlib
import hashlib
import importlib
import logging
import os
import pathlib
import socket
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final

import attrs

from quorate.metadata import system
from quorate.network.security.jaas import FILE_PREFIX
from quorate.network.security.kerberos.renewal import LockoutGuard, RenewedTicket, Ticket
from quorate.network.security.kerberos.sasl import KdcUnreachable, KerberosError, KeyRejected, SecurityContext

LONG_WAIT_S: Final = 120.0
"""How long an authentication that is not retried waits for the KDC. The library usually gives up sooner."""
_ROUNDING_S: Final = 1
"""The library counts a ticket's life in whole seconds."""
_MAX_KEYTAB_BYTES: Final = 16 * 1024 * 1024
_HOST_PATTERN: Final = "_HOST"
_SERVICE: Final = "zookeeper"
_FAILURES: Final[dict[int, type[KerberosError]]] = {
    0x96C73A9C: KdcUnreachable,  # KRB5_KDC_UNREACH
    0x96C73A18: KeyRejected,  # KRB5KDC_ERR_PREAUTH_FAILED
    0x96C73A1F: KeyRejected,  # KRB5KRB_AP_ERR_BAD_INTEGRITY, which some KDCs send instead
}
_NO_SUCH_KEY: Final = (0x96C73A23, 0x96C73A2C, 0x96C73A2D)
"""KRB5KRB_AP_ERR_NOT_US, BADKEYVER and NOKEY."""
_NOT_INSTALLED: Final = (
    "Kerberos needs the package gssapi, which cannot be imported ({error}). Install Quorate with its extra "
    "[kerberos], or run: pip install gssapi. On Linux that needs a C compiler, and the headers of Python and of "
    "Kerberos (libkrb5-dev or krb5-devel)"
)

_logger = logging.getLogger("quorate.kerberos")


def _gssapi() -> Any:
    """Imports gssapi's low-level API. Its high-level classes would defer an error until the next call."""
    try:
        return importlib.import_module("gssapi.raw")
    except ImportError as error:
        raise KerberosError(_NOT_INSTALLED.format(error=error)) from None


@contextlib.contextmanager
def _as_kerberos_error(what: str) -> Iterator[None]:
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
        failure = _FAILURES.get(error.min_code, KerberosError)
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


def _read_keytab(keytab: str) -> bytes:
    """Reads a keytab. Raises KerberosError with the OS error, where the library would only report a missing key."""
    try:
        with pathlib.Path(FILE_PREFIX.sub("", keytab)).open("rb") as file:
            return file.read(_MAX_KEYTAB_BYTES)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise KerberosError(f"The keytab {keytab} cannot be read: {reason}") from None


def _file_name(path: str) -> bytes:
    return b"FILE:" + os.fsencode(os.path.abspath(FILE_PREFIX.sub("", path)))


def _accepting_credentials(keytab: str, name: Any) -> Any:
    """Acquires a server's credentials from a keytab; any key if `name` is None. Raises the library's error."""
    gssapi = _gssapi()
    store = {b"keytab": _file_name(keytab)}
    return gssapi.acquire_cred_from(store, name, mechs=[gssapi.MechType.kerberos], usage="accept").creds


def _has_any_key(keytab: str) -> bool:
    try:
        _accepting_credentials(keytab, None)
    except _gssapi().GSSError:
        return False
    return True


def default_realm() -> str:
    """Returns the `default_realm` of krb5.conf. It is empty if there is none, as in ZooKeeper."""
    gssapi = _gssapi()
    try:
        name = gssapi.canonicalize_name(_principal_name(_SERVICE), gssapi.MechType.kerberos)
    except gssapi.GSSError:
        return ""
    return _name_text(name).partition("@")[2]


def _setting(section: str, name: str) -> str | None:
    try:
        return system.kerberos_setting(_gssapi().creds.__file__, section, name)
    except KerberosError:  # Authentication reports the missing package.
        return None


def default_keytab() -> str:
    """Returns the keytab that Java uses without the option keyTab. Java ignores KRB5_KTNAME."""
    names = (_setting("libdefaults", "default_keytab_name") or "").split() or [
        os.path.expanduser("~/krb5.keytab")
    ]
    return next((name for name in names if os.path.exists(FILE_PREFIX.sub("", name))), names[-1])


def mapped_realm(host: str) -> str | None:
    """Returns a host's realm in [domain_realm], unless that is the default realm."""
    labels = host.lower().removesuffix(".").split(".")
    _, *names = (dot + ".".join(labels[start:]) for start in range(len(labels)) for dot in (".", ""))
    realm = next(filter(None, (_setting("domain_realm", name) for name in names)), None)
    return None if realm is None or realm == default_realm() else realm


def _cached_credentials(cache: str | None, principal: str | None) -> Any:
    """Acquires a client's credentials from a ticket cache, by default that of `kinit`."""
    gssapi = _gssapi()
    with _as_kerberos_error(
        "there is no Kerberos ticket" + ("" if cache is None else f" in the ticketCache {cache}")
    ):
        name, mechs = _client_name(principal), [gssapi.MechType.kerberos]
        if cache is None:
            return gssapi.acquire_cred(name, mechs=mechs, usage="initiate").creds
        # Name an empty client keytab. Otherwise the library would fill an empty cache from the user's default keytab,
        # which may belong to another principal.
        store = {b"ccache": _file_name(cache), b"client_keytab": b"MEMORY:quorate-empty"}
        return gssapi.acquire_cred_from(store, name, mechs=mechs, usage="initiate").creds


def cached_principal(cache: str | None, principal: str | None) -> str | None:
    """Returns the principal of the valid ticket in a cache. Returns None if it has none, or none for `principal`."""
    with contextlib.suppress(KerberosError), _as_kerberos_error("the ticket has expired"):
        details = _gssapi().inquire_cred(_cached_credentials(cache, principal))
        return _name_text(details.name) if details.lifetime else None
    return None


def unwritable_replay_folder() -> str | None:
    """Returns the default folder of MIT's replay cache, if this process cannot write there."""
    if "KRB5RCACHENAME" in os.environ or "KRB5RCACHETYPE" in os.environ:
        return None
    folder = os.environ.get("KRB5RCACHEDIR") or os.environ.get("TMPDIR") or "/var/tmp"
    return None if os.access(folder, os.W_OK) else folder


class _Context:
    """The base of the client's and the server's `SecurityContext`, which signs and verifies messages."""

    def __init__(self) -> None:
        self.client_principal: str | None = None
        self._context: Any = None

    def wrap(self, message: bytes) -> bytes:
        with _as_kerberos_error("a message cannot be signed"):
            return bytes(_gssapi().wrap(self._context, message, confidential=False).message)

    def unwrap(self, token: bytes) -> bytes:
        with _as_kerberos_error("a message's signature cannot be verified"):
            return bytes(_gssapi().unwrap(self._context, token).message)


class _ServerContext(_Context):
    def __init__(self, key: ServerKey) -> None:
        super().__init__()
        self._key = key

    def step(self, token: bytes) -> bytes:
        with _as_kerberos_error("the ticket is not accepted"):
            result = self._key.accept(token, self._context)
            self._context = result.context
            if not result.more_steps:
                self.client_principal = _name_text(result.initiator_name)
        return result.token or b""


class _ClientContext(_Context):
    def __init__(self, credentials: Any, server: Any, ticket: Ticket | None = None) -> None:
        """Keeps a reference to `ticket`, because its credential cache is freed together with that object."""
        super().__init__()
        self._credentials = credentials
        self.lifetime_s = 0
        """What remains of the life of the server's ticket, after a step."""
        self._ticket = ticket
        self._server = server

    def step(self, token: bytes) -> bytes:
        gssapi = _gssapi()
        with _as_kerberos_error(f"cannot authenticate with Kerberos to {_name_text(self._server)}"):
            result = gssapi.init_sec_context(
                self._server,
                self._credentials,
                self._context,
                mech=gssapi.MechType.kerberos,
                flags=[gssapi.RequirementFlag.mutual_authentication, gssapi.RequirementFlag.integrity],
                input_token=token or None,
            )
            self.lifetime_s = result.lifetime or 0
            self._context = result.context
            if not result.more_steps:
                self.client_principal = _name_text(gssapi.inquire_context(result.context).initiator_name)
        return result.token or b""


class ServerKey:
    """The key of a server's principal. The keytab is read at each authentication, so a new key needs no restart."""

    def __init__(self, keytab: str, principal: str, warn: Callable[[str], object] = _logger.warning) -> None:
        """Raises KerberosError if the package is missing, or the keytab has no key of the principal."""
        gssapi = _gssapi()
        self._keytab = keytab
        self._warn = warn
        self._has_warned = False
        self._content = _read_keytab(keytab)
        """The keytab as it was when it last had keys."""
        principal = _with_host(principal)
        with _as_kerberos_error(f"The keytab {keytab} has no usable key of {principal}"):
            self._name = _principal_name(principal)
            _accepting_credentials(keytab, self._name)
            name = gssapi.canonicalize_name(_principal_name(principal), gssapi.MechType.kerberos)
        self.principal: Final = _name_text(name)
        self.realm: Final = self.principal.rpartition("@")[2]

    def new_context(self) -> SecurityContext:
        return _ServerContext(self)

    def accept(self, token: bytes, context: Any) -> Any:
        """Accepts a ticket with the principal's keys of any version, as in Java. Raises the library's error."""
        gssapi = _gssapi()
        with self.credentials() as acquire:
            try:
                return gssapi.accept_sec_context(token, acquire(self._name), context)
            except gssapi.GSSError as error:
                if context is not None or error.min_code not in _NO_SUCH_KEY:
                    raise
                # Without a name, the library tries every key, and reports the owner of the key that fits.
                with contextlib.suppress(gssapi.GSSError):
                    result = gssapi.accept_sec_context(token, acquire(None))
                    owner = None if result.more_steps else gssapi.inquire_context(result.context).target_name
                    if owner is not None and _name_text(owner) == self.principal:
                        return result
                raise

    @contextlib.contextmanager
    def credentials(self) -> Iterator[Callable[[Any], Any]]:
        """Yields a function that acquires the server's credentials for a principal's name.

        As in Java, the previous keys are used while the keytab is being rewritten or is damaged.
        """
        content = _read_keytab(self._keytab)
        if content == self._content or _has_any_key(self._keytab):
            self._content = content
            self._has_warned = False
            yield partial(_accepting_credentials, self._keytab)
            return
        if not self._has_warned:
            self._has_warned = True
            self._warn(
                f"the keytab {self._keytab} is damaged. Replace it; its previous keys work only until a restart"
            )
        with system.memory_file(self._content) as copy:
            if not os.path.isfile(copy):  # It is a pipe, and the library opens a keytab several times.
                raise KerberosError(f"the keytab {self._keytab} is damaged")
            yield partial(_accepting_credentials, copy)


def _destroy_cache(name: bytes) -> None:
    """Frees a ticket cache in memory. GSSAPI has no call for that, but the library to which it is linked has."""
    system.free_ticket_cache(importlib.import_module("gssapi.raw.creds").__file__, name)


def _client_name(principal: str | None) -> Any:
    return None if principal is None else _principal_name(_with_host(principal))


def _fetch_ticket(keytab: str, principal: str | None, server: Any) -> Ticket:
    """Gets a ticket from the KDC, in a new memory cache, so the ticket in use and those of `kinit` stay untouched."""
    gssapi = _gssapi()
    # Constructing a ServerKey also validates the keytab, and raises an error that says what is wrong with it.
    guard = _TICKETS.guard(keytab if principal is None else ServerKey(keytab, principal).principal)
    digest = hashlib.sha256(_read_keytab(keytab)).digest()
    cache = f"MEMORY:quorate-{uuid.uuid4()}".encode()
    try:
        with guard.attempt(digest), _as_kerberos_error("there is no Kerberos ticket"):
            credentials = gssapi.acquire_cred_from(
                {b"client_keytab": _file_name(keytab), b"ccache": cache},
                _client_name(principal),
                mechs=[gssapi.MechType.kerberos],
                usage="initiate",
            ).creds
        trial = _ClientContext(credentials, server)
        trial.step(b"")  # This brings the server's ticket into the cache.
    except KerberosError:
        _destroy_cache(cache)
        raise
    ticket = Ticket(credentials, expires_s=time.time() + trial.lifetime_s - _ROUNDING_S)
    weakref.finalize(ticket, _destroy_cache, cache).atexit = False
    return ticket


class _ProcessTickets:
    """The process-wide cache of tickets from keytabs. Sessions share it, so a new one can start while the KDC is
    down.
    """

    def __init__(self) -> None:
        self._reset()
        os.register_at_fork(after_in_child=self._reset)  # A child has none of the threads.

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._tickets: dict[tuple[str, str | None, str], RenewedTicket] = {}
        """The tickets by keytab, client principal and server principal."""
        self._guards: dict[str, LockoutGuard] = {}

    def guard(self, principal: str) -> LockoutGuard:
        with self._lock:
            return self._guards.setdefault(principal, LockoutGuard())

    def use(self, key: ClientKey, keytab: str, server: Any) -> RenewedTicket:
        """Returns the ticket for this server, which is renewed for `key` from now on."""
        server_text = _name_text(server)
        names = (keytab, key.principal, server_text)
        with self._lock:
            if names not in self._tickets:
                self._tickets = {
                    cache_key: ticket for cache_key, ticket in self._tickets.items() if not ticket.is_obsolete
                }
                fetch = partial(_fetch_ticket, keytab, key.principal, server)
                self._tickets[names] = RenewedTicket(server_text, fetch)
            self._tickets[names].add_user(key)
            return self._tickets[names]

    def of(self, key: ClientKey) -> list[RenewedTicket]:
        with self._lock:
            return [
                ticket for names, ticket in self._tickets.items() if names[:2] == (key.keytab, key.principal)
            ]


_TICKETS: Final = _ProcessTickets()


@attrs.frozen(kw_only=True, eq=False)
class ClientKey:
    """Where a client's tickets come from: a keytab, or else the ticket cache that `kinit` fills."""

    keytab: str | None = None
    principal: str | None = None
    cache: str | None = None
    """The file of the ticket cache, if that is not the default one."""
    prefers_cache: bool = False
    """Whether a valid ticket of the principal in the cache takes precedence over the keytab."""
    server_principal: str | None = None
    """The server's principal. None means the service `zookeeper` on its host, which krb5.conf may canonicalize."""
    warn: Callable[[str], object] = _logger.warning
    """Receives the warning for a failed renewal, in the renewal thread."""

    def check(self) -> None:
        """Raises KerberosError if the package is missing, or the keytab lacks the key. It does not ask the KDC."""
        _gssapi()
        if any(ticket.is_valid for ticket in _TICKETS.of(self)):
            return  # The keytab may be in the midst of its renewal, and is not needed now.
        if self.keytab is not None and self.principal is not None and not self._uses_cache():
            ServerKey(self.keytab, self.principal)  # Authentication would only report a missing cache.

    def drop_server_tickets(self) -> None:
        """Starts replacing the tickets from the keytab, because a server has rejected one. It does not wait.

        A server with a new key would otherwise refuse every session of this process, until the next renewal.
        """
        for ticket in _TICKETS.of(self):
            ticket.replace()

    def prepare(self, hosts: Iterable[str]) -> None:
        """Prefetches tickets for these servers with the keytab, so that a failover needs no KDC. It does not wait."""
        if self.keytab is not None:
            for host in hosts:
                _TICKETS.use(self, self.keytab, self._server_name(host))

    def stop_renewing(self) -> None:
        """Stops the renewal threads that only this key needs. The next authentication starts them again."""
        for ticket in _TICKETS.of(self):
            ticket.remove_user(self)

    def new_context(self, host: str, patience_s: float = LONG_WAIT_S) -> SecurityContext:
        """Begins authenticating to HOST or HOST@REALM. With a keytab, `patience_s` goes to `RenewedTicket.get`."""
        server = self._server_name(host)
        if self.keytab is not None and not self._uses_cache():
            ticket = _TICKETS.use(self, self.keytab, server).get(patience_s)
            return _ClientContext(ticket.credentials, server, ticket)
        return _ClientContext(_cached_credentials(self.cache, self.principal), server)

    def _uses_cache(self) -> bool:
        """Tells whether to use the ticket cache instead of the keytab now.

        A valid ticket that was already fetched with the keytab is preferred, because it needs no request to the KDC.
        """
        if not self.prefers_cache or any(ticket.is_valid for ticket in _TICKETS.of(self)):
            return False
        return cached_principal(self.cache, self.principal) is not None

    def _server_name(self, host: str) -> Any:
        gssapi = _gssapi()
        with _as_kerberos_error("the server's principal is invalid"):
            if self.server_principal is None:
                return gssapi.import_name(f"{_SERVICE}@{host}".encode(), gssapi.NameType.hostbased_service)
            host, at_sign, realm = host.partition("@")
            return _principal_name(_with_host(self.server_principal, host) + at_sign + realm)
