"""Certificates with chosen dates, usages and issuers, which `trustme` does not make."""

import contextlib
import datetime
import ipaddress
import ssl
import time

import attrs
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID

DAY = 86_400
NOW = int(time.time())
"""OpenSSL verifies real handshakes by the system's clock, so dates are days away from it."""
SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
_PEM = serialization.Encoding.PEM


@attrs.frozen
class Issued:
    certificate: x509.Certificate
    private_key: ec.EllipticCurvePrivateKey

    @property
    def pem(self) -> str:
        return self.certificate.public_bytes(_PEM).decode()

    def key(self, password: str | None = None) -> str:
        encryption = (
            serialization.BestAvailableEncryption(password.encode())
            if password
            else serialization.NoEncryption()
        )
        return self.private_key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, encryption).decode()

    def keystore(self, *chain: Issued) -> str:
        return "".join(issued.pem for issued in (self, *chain)) + self.key()


def issue(
    name, issuer=None, *, days=(-2, 100), ca=False, host="127.0.0.1", purposes=None, signs=True, key=None
) -> Issued:
    """`name`: a common name, or a subject. `issuer` None: self-signed. `days`: the validity, from now.

    `host`: an address, or a list of alternative names.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = name if isinstance(name, x509.Name) else x509.Name.from_rfc4514_string(f"CN={name}")
    hosts = [x509.IPAddress(ipaddress.ip_address(host))] if isinstance(host, str) else host
    signer = key if issuer is None else issuer.private_key
    begin, end = (datetime.datetime.fromtimestamp(NOW + day * DAY, datetime.UTC) for day in days)
    builder = x509.CertificateBuilder(
        subject if issuer is None else issuer.certificate.subject,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        begin,
        end,
    )
    usage = x509.KeyUsage(signs, False, False, False, not signs, ca, ca, False, False)
    extensions = [
        x509.BasicConstraints(ca=ca, path_length=None),
        usage,
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
        *([x509.SubjectAlternativeName(hosts)] if hosts else []),
        *([x509.ExtendedKeyUsage(purposes)] if purposes else []),
    ]
    for extension in extensions:
        builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
    return Issued(builder.sign(signer, hashes.SHA256()), key)


def authority(name, issuer=None, *, days=(-10, 1000)) -> Issued:
    return issue(name, issuer, days=days, ca=True)


def handshake(
    client: ssl.SSLContext, server: ssl.SSLContext, host="127.0.0.1"
) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """Both sides after a handshake in memory."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = (
        client.wrap_bio(to_client, to_server, server_hostname=host),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    for side in sides * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return sides


def presented_by(server: ssl.SSLContext) -> str:
    """The certificate that a client gets from a server's context, in PEM."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server)
    for side in (client, server.wrap_bio(to_server, to_client, server_side=True)):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    client.do_handshake()
    return ssl.DER_cert_to_PEM_cert(client.getpeercert(binary_form=True))


def p12(own, *others, password="sesame", legacy=False):
    """A PKCS12 store. `own` None: it has no key. `others`: certificates, or (alias, certificate)."""
    encryption = serialization.NoEncryption()
    if password:
        builder = serialization.PrivateFormat.PKCS12.encryption_builder().kdf_rounds(10)
        if legacy:
            builder = builder.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC)
            builder = builder.hmac_hash(hashes.SHA1())
        encryption = builder.build(password.encode())
    named = [other if isinstance(other, tuple) else (None, other) for other in others]
    entries = [pkcs12.PKCS12Certificate(issued.certificate, alias) for alias, issued in named]
    key, certificate = (own.private_key, own.certificate) if own else (None, None)
    return pkcs12.serialize_key_and_certificates(b"own", key, certificate, entries, encryption)
