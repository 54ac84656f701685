"""Describes a controller's certificates to the other voters, and a client's certificate to its controller (pure).

Certificates appear only as short digests. A *CA digest* identifies a certificate by its subject and its key, so it
stays the same when a CA renews its own certificate. The *anchors* of a chain are the digests of which a truststore
needs one to accept that chain. All times are seconds since the Unix epoch.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import attrs

MAX_REPORT_BYTES: Final = 20_000
"""A report shares one config value with its node's settings. This is enough for about 600 CAs."""
MAX_REFUSAL_CHARACTERS: Final = 500


class ClientCertificate(NamedTuple):
    """The certificate that a client has presented."""

    digest: str
    issuers: frozenset[str]
    """The other anchors of its chain, which all clients of one CA have in common."""
    near_expiry_s: float
    expires_s: float


class Handshake(NamedTuple):
    """What the TLS handshake of a connection to a controller has shown."""

    ca: str
    """The CA of the controller's certificate, which the client has accepted."""
    is_fallback: bool
    """Whether that was a former certificate, because the client's address had rejected the current one."""
    client: ClientCertificate | None


class ServerCertificate(NamedTuple):
    """A certificate that a listener can present."""

    ca: str
    near_expiry_s: float
    expires_s: float


def _shortened(refusal: str | None) -> str | None:
    return None if refusal is None else str(refusal)[:MAX_REFUSAL_CHARACTERS]


@attrs.frozen(kw_only=True)
class ListenerReport:
    """The keystore and the truststore of one listener."""

    current: ServerCertificate
    former: tuple[ServerCertificate, ...] = ()
    """The last certificate of each former CA, the latest first. They exist only in memory."""
    anchors: frozenset[str]
    """The anchors of the current certificate."""
    trusted: frozenset[str] | None
    """The anchors that the truststore accepts, or None if the listener uses no truststore."""
    verifies_clients: bool
    refusal: str | None = attrs.field(default=None, converter=_shortened)
    """Why the listener has refused the files that a restart would load, or None if it has not."""

    def document(self) -> dict[str, Any]:
        return {
            "certificates": [certificate._asdict() for certificate in (self.current, *self.former)],
            "anchors": sorted(self.anchors),
            "trusted": None if self.trusted is None else sorted(self.trusted),
            "verifies_clients": self.verifies_clients,
            "refusal": self.refusal,
        }

    @classmethod
    def from_document(cls, document: Mapping[str, Any]) -> ListenerReport:
        current, *former = (
            ServerCertificate(str(entry["ca"]), float(entry["near_expiry_s"]), float(entry["expires_s"]))
            for entry in document["certificates"]
        )
        return cls(
            current=current,
            former=tuple(former),
            anchors=frozenset(document["anchors"]),
            trusted=None if document["trusted"] is None else frozenset(document["trusted"]),
            verifies_clients=bool(document["verifies_clients"]),
            refusal=document.get("refusal"),
        )


@attrs.frozen(kw_only=True)
class CertificateReport:
    """The certificates of a controller's listeners with TLS."""

    listeners: Mapping[str, ListenerReport] = attrs.Factory(dict)
    digest: int = 0
    """Changes with the listeners, and is 0 if they are not reported. A voter sends it in each Fetch request."""
    tried: frozenset[str] = frozenset()
    """Its current CAs that all brokers have accepted while it was the leader."""

    @classmethod
    def of(cls, listeners: Mapping[str, ListenerReport]) -> CertificateReport:
        text = json.dumps({name: listener.document() for name, listener in listeners.items()})
        if not listeners or len(text) > MAX_REPORT_BYTES:
            return cls(listeners=listeners)
        return cls(listeners=listeners, digest=1 + int.from_bytes(hashlib.sha256(text.encode()).digest()[:7]))

    def document(self) -> dict[str, Any] | None:
        if not self.digest:
            return None
        return {
            "listeners": {name: listener.document() for name, listener in self.listeners.items()},
            "digest": self.digest,
            "tried": sorted(self.tried),
        }

    @classmethod
    def from_document(cls, document: Any) -> CertificateReport:
        """Reads a report, and ignores unknown fields. A missing or malformed one describes no listener."""
        try:
            listeners = document["listeners"].items()
            return cls(
                listeners={name: ListenerReport.from_document(fields) for name, fields in listeners},
                digest=int(document["digest"]),
                tried=frozenset(document["tried"]),
            )
        except AttributeError, KeyError, OverflowError, TypeError, ValueError:
            return cls()
