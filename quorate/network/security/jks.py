"""Reads JKS keystores and truststores as Java does (pure).

A store is a list of named entries, followed by a digest of them and the password. An entry is a trusted certificate,
or an encrypted key with its chain. JCEKS has the same layout, so its certificates can be read, but not its keys.
"""

import hashlib
import io
from typing import Final, NamedTuple

from quorate.network.security import der
from quorate.network.security.key_choice import KeyChoice, choose_key, hashtable_order
from quorate.network.security.settings import StoreSource
from quorate.network.security.store_formats import Block, UnusableStore

_KEY_ENTRY: Final = 1
_CERTIFICATE_ENTRY: Final = 2
_DATE_BYTES: Final = 8
_SHA1_BYTES: Final = 20
_DIGEST_SALT: Final = b"Mighty Aphrodite"
_MAX_COUNT: Final = 10_000
_MAX_KEY_BYTES: Final = 64 * 1024


class _Entry(NamedTuple):
    encrypted_key: bytes | None
    chain: list[bytes]


class JavaStore:
    """The entries of a JKS or JCEKS store. The constructor and all methods raise UnusableStore."""

    def __init__(self, content: bytes, source: StoreSource) -> None:
        self._source = source
        self._stream = io.BytesIO(content[4:])
        self._version = self._number(4)
        if self._version not in (1, 2):
            raise _damaged("its version is unknown")
        self._entries = dict(self._entry() for _ in range(self._count()))
        self._signed = content[: 4 + self._stream.tell()]
        self._digest = self._bytes(_SHA1_BYTES)

    def pem(self, *, with_key: bool) -> bytes:
        """Returns a JKS store as PEM. As in Java, its integrity is checked only if it has a password."""
        password = self._source.store_password
        if password is not None and _sha1(password, _DIGEST_SALT + self._signed) != self._digest:
            raise UnusableStore(
                f"{self._source.keys.store_password} is not the password of this JKS store, or the file is damaged",
                "correct the password; keytool -list tries it",
            )
        return self.certificates(of_key=with_key) + (self._private_key().pem if with_key else b"")

    def certificates(self, *, of_key: bool) -> bytes:
        """Returns the key's chain, or else the trusted certificates, as PEM. This needs no password."""
        chosen = self._key_entry().chain if of_key else self._trusted()
        return b"".join(Block("CERTIFICATE", certificate).pem for certificate in chosen)

    def _trusted(self) -> list[bytes]:
        trusted = [
            entry.chain[0]
            for entry in self._entries.values()
            if entry.chain and (entry.encrypted_key is None or not self._source.as_zookeeper)
        ]
        if not trusted:
            raise UnusableStore(
                "this JKS store has no trusted certificate", "import the authority's with keytool -importcert"
            )
        return trusted

    def _key_entry(self) -> _Entry:
        return self._entries[self.key_choice().alias]

    def key_choice(self) -> KeyChoice:
        keys = {
            alias: entry.chain
            for alias, entry in self._entries.items()
            if entry.encrypted_key and entry.chain
        }
        if not keys:
            raise UnusableStore(
                "this JKS store has no private key; it may be a truststore",
                f"set {self._source.keys.location} to the store with the key; keytool -list shows a "
                "PrivateKeyEntry there",
            )
        try:
            listed = {alias: keys[alias] for alias in hashtable_order(self._entries) if alias in keys}
            return choose_key(listed, self._source)
        except ValueError, IndexError:
            raise _damaged("a certificate is malformed") from None

    def _private_key(self) -> Block:
        """Decrypts the key. It lies between a salt and a checksum, and is masked with a chain of hashes."""
        source = self._source
        password = source.key_password or source.store_password or ""
        try:
            (info,) = der.elements((self._key_entry().encrypted_key or b"")[:_MAX_KEY_BYTES])
            _algorithm, (_, data, _) = der.elements(info.content)
        except ValueError:
            raise _damaged("its key is malformed") from None
        mask = data[:_SHA1_BYTES]
        while len(mask) < len(data):
            mask += _sha1(password, mask[-_SHA1_BYTES:])
        key = bytes(map(int.__xor__, data, mask, strict=False))[_SHA1_BYTES:-_SHA1_BYTES]
        if _sha1(password, key) != data[-_SHA1_BYTES:]:
            if source.store_password is None:
                raise UnusableStore("this JKS store needs a password", f"set {source.keys.store_password}")
            tried = source.keys.key_password if source.key_password else source.keys.store_password
            raise UnusableStore(
                f"{tried} is not the password of the key in this JKS store",
                f"set {source.keys.key_password} to the key's password, or change that with keytool -keypasswd",
            )
        return Block("PRIVATE KEY", key)

    def _entry(self) -> tuple[str, _Entry]:
        kind = self._number(4)
        alias = self._bytes(self._number(2)).decode(errors="surrogateescape")
        self._bytes(_DATE_BYTES)
        if kind == _CERTIFICATE_ENTRY:
            return alias, _Entry(None, [self._certificate()])
        if kind != _KEY_ENTRY:
            raise _damaged("an entry is neither a private key nor a certificate")
        key = self._bytes(self._number(4))
        return alias, _Entry(key, [self._certificate() for _ in range(self._count())])

    def _certificate(self) -> bytes:
        if self._version == 2:
            self._bytes(self._number(2))  # its type, which is X.509
        return self._bytes(self._number(4))

    def _count(self) -> int:
        count = self._number(4)
        if count > _MAX_COUNT:
            raise _damaged(f"it declares more than {_MAX_COUNT} entries")
        return count

    def _number(self, size: int) -> int:
        return int.from_bytes(self._bytes(size))

    def _bytes(self, size: int) -> bytes:
        data = self._stream.read(size)
        if len(data) < size:
            raise _damaged("it is truncated")
        return data


def _sha1(password: str, data: bytes) -> bytes:
    return hashlib.sha1(password.encode("utf-16-be", "surrogatepass") + data, usedforsecurity=False).digest()


def _damaged(why: str) -> UnusableStore:
    return UnusableStore(f"this JKS store is damaged: {why}", "copy it again in full, as a binary file")
