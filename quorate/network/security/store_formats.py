"""Recognizes the format of a keystore or a truststore by its content, and reads PEM as Kafka does (pure; KIP-651).

OpenSSL needs PEM in lines. Kafka takes any white space between the markers, and its manual writes a whole key as one
value of a properties file. So each block is written again in OpenSSL's form.
"""

import base64
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
import webencodings

from quorate.metadata.explained import ErrorKind, ExplainedError

_SEQUENCE: Final = rb"\x30(?:[\x00-\x80]|\x81.|\x82..|\x83...|\x84....)"
_PKCS12: Final = re.compile(_SEQUENCE + rb"\x02\x01\x03\x30", re.DOTALL)
"""A sequence that begins with the version 3 (RFC 7292, section 4)."""
_PBES2: Final = re.compile(2 * _SEQUENCE + rb"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d", re.DOTALL)
"""An encrypted key that begins with the identifier of this scheme (RFC 8018, appendix A.4)."""
_DER: Final = re.compile(rb"\x30[\x81-\x83]")
_COMMENT: Final = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_MARKER: Final = re.compile(r"-(BEGIN|END)\s{1,80}([A-Z0-9][A-Z0-9\s]{0,200}+)-")
_ENCRYPTION: Final = re.compile(r"\s*Proc-Type:\s*4,ENCRYPTED\s*DEK-Info:\s*([\w-]+,[0-9A-Fa-f]+)")
"""The headers of an encrypted key in OpenSSL's traditional format (RFC 1421)."""
_CERTIFICATES: Final = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")
_KEYS: Final = tuple(f"{kind}PRIVATE KEY" for kind in ("", "ENCRYPTED ", "RSA ", "EC ", "DSA "))
_LABEL: Final = rb"[\sA-Z0-9]{1,40}CERTIFICATE"
_READ_BY_KAFKA, _READ_BY_ZOOKEEPER = (
    re.compile(
        rb"CERTIFICATE[^-]{0,40}+-++\s++([A-Za-z0-9+/=%b]++)-++(?=END%b[^-]{0,40}+-++%b)"
        % (blanks, _LABEL, after)
    )
    for blanks, after in ((rb"\s", rb"(?!\S)"), (rb"\r\n", b""))
)
"""Java also reads a body after other markers that have the word CERTIFICATE."""
_SHARED_LINE: Final = re.compile(rb"(?<![^\r\n])(?>[^\r\n]*?CERTIFICATE-)[^\r\n]*?BEGIN" + _LABEL)
"""Java takes all from a line's first marker to its last for one marker."""
_LINE: Final = 64


class UnusableStore(ExplainedError):
    """A store cannot be read. No part of the error has any of its content."""

    kind = ErrorKind.SETTINGS

    def __init__(self, why: str, remedy: str) -> None:
        super().__init__("Cannot read the store", why=why, remedy=remedy, brief=why)


@attrs.frozen
class Block:
    """A certificate or a key in PEM."""

    label: str
    data: bytes = attrs.field(repr=False)
    cipher: str | None = None
    """The header DEK-Info."""

    @property
    def is_key(self) -> bool:
        return self.label in _KEYS

    @property
    def is_encrypted(self) -> bool:
        return self.cipher is not None or self.label.startswith("ENCRYPTED")

    @property
    def has_older_encryption(self) -> bool:
        """Whether it is a key that `openssl pkcs8 -v1` has encrypted."""
        return self.label == "ENCRYPTED PRIVATE KEY" and _PBES2.match(self.data) is None

    @property
    def pem(self) -> bytes:
        text = base64.b64encode(self.data).decode()
        headers = [] if self.cipher is None else ["Proc-Type: 4,ENCRYPTED", f"DEK-Info: {self.cipher}", ""]
        lines = [text[at : at + _LINE] for at in range(0, len(text), _LINE)]
        begin, end = f"-----BEGIN {self.label}-----", f"-----END {self.label}-----\n"
        return "\n".join([begin, *headers, *lines, end]).encode()


def is_pkcs12(content: bytes) -> bool:
    return _PKCS12.match(content) is not None


def is_jks(content: bytes) -> bool:
    return content.startswith(b"\xfe\xed\xfe\xed")


def is_jceks(content: bytes) -> bool:
    return content.startswith(b"\xce\xce\xce\xce")


def read_pem(content: bytes, file: str, *, with_key: bool) -> list[Block]:
    """The certificates of a store, and the key of a keystore. `file`: its name for the commands in an error.

    Raises:
        UnusableStore: it has another format, is damaged, or lacks one of them.
    """
    if is_jceks(content):
        raise UnusableStore(
            "it is a JCEKS store, which only Java reads",
            f"convert it to PKCS12, and use the new file: keytool -importkeystore -srckeystore {shlex.quote(file)} "
            f"-destkeystore {shlex.quote(file.removesuffix('.jceks') + '.p12')} -deststoretype PKCS12",
        )
    bodies = list(_bodies(_text(content)))
    if not bodies:
        raise _not_pem(content, shlex.quote(file))
    labels = list(dict.fromkeys(label for label, _ in bodies))
    only = f"only {', '.join(labels[:5])}"
    if not any(label in _CERTIFICATES for label in labels):
        remedy = "add the -----BEGIN CERTIFICATE----- blocks"
        if "PKCS7" in labels:
            remedy = f"extract the certificates: openssl pkcs7 -print_certs -in {shlex.quote(file)}"
        raise UnusableStore(f"it has no certificate, {only}", remedy)
    if with_key and not any(label in _KEYS for label in labels):
        raise UnusableStore(
            f"it has no private key, {only}", "add the certificate's -----BEGIN PRIVATE KEY----- block"
        )
    accepted_labels = _CERTIFICATES + _KEYS if with_key else _CERTIFICATES
    return [
        _block(label, body, number)
        for number, (label, body) in enumerate(bodies, 1)
        if label in accepted_labels
    ]


def check_layout(content: bytes, blocks: Sequence[Block], *, as_zookeeper: bool) -> None:
    """Rejects a PEM truststore in which Java would skip some certificates, because it does not know their layout.

    Raises:
        UnusableStore: Java would read some certificates of this truststore, but not all.
    """
    pattern = _READ_BY_ZOOKEEPER if as_zookeeper else _READ_BY_KAFKA
    read = {b"".join(body.split()) for body in pattern.findall(content)}
    parsed = {base64.b64encode(block.data) for block in blocks}
    if read and (not parsed <= read or (len(parsed) > 1 and _SHARED_LINE.search(content))):
        raise UnusableStore(
            "Java would skip some of its certificates, because of their layout",
            "write each in plain lines between -----BEGIN CERTIFICATE----- and -----END CERTIFICATE-----, and "
            "begin each on a new line; in a properties file, put \\n between two certificates",
        )


def _text(content: bytes) -> str:
    """Decodes a PEM store, drops its comments, and resolves escaped line breaks.

    Values from the environment still have those escapes, and base64 has no backslash.
    """
    text, _encoding = webencodings.decode(content, "utf-8")
    return _COMMENT.sub("", re.sub(r"\\[nr]|\r", "\n", text))


def _bodies(text: str) -> Iterator[tuple[str, str]]:
    """Yields the label of each PEM block, and the text between its markers."""
    markers = _MARKER.finditer(text)
    for begin in markers:
        if begin[1] == "END":
            continue  # OpenSSL skips a block without its first line too
        label, end = " ".join(begin[2].split()), next(markers, None)
        if end is None or end[1] != "END":
            raise UnusableStore(
                f"it is truncated: -----BEGIN {label}----- has no -----END {label}-----",
                "copy it again in full; in a properties file, end each line of the value but the last with \\",
            )
        yield label, text[begin.end() : end.start()].strip("-")


def _block(label: str, body: str, number: int) -> Block:
    headers = _ENCRYPTION.match(body)
    try:
        data = base64.b64decode("".join(body[headers.end() if headers else 0 :].split()), validate=True)
    except ValueError:
        raise UnusableStore(
            f"block {number} ({label}) is damaged: it is not valid base64", "copy it again from its source"
        ) from None
    return Block(label, data, headers[1] if headers else None)


def _not_pem(content: bytes, file: str) -> UnusableStore:
    formats = "use a JKS or PKCS12 store, or PEM with -----BEGIN CERTIFICATE----- blocks"
    if not content.strip():
        return UnusableStore("it is empty", formats)
    if _DER.match(content):
        return UnusableStore(
            "it is a single certificate or key in DER",
            f"convert it to PEM: openssl x509 -inform DER -in {file}, or openssl pkey for a key",
        )
    if content.lstrip().startswith((b"LS0tLS1CRUdJTi", b"MII", b"/u3+7Q")):
        return UnusableStore(
            "it is base64 without -----BEGIN lines, as in the manifest of a Kubernetes secret",
            "decode it with base64 -d",
        )
    return UnusableStore("it is neither PEM nor PKCS12 nor JKS", formats)
