"""Encrypted passwords: those that Kafka wrote, and those that we write."""

import pytest

from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.secrets import (
    CBC,
    GCM,
    EncoderSettings,
    cipher_of,
    decode_secret,
    encode_secret,
    looks_encrypted,
)
from tests.zookeeper.kafka_znodes.trees import SECRET, entropy, real, secrets


@pytest.mark.parametrize("name", ["small", "rich"])
def test_passwords_that_kafka_encrypted_are_decrypted(name: str) -> None:
    ciphers = set()
    for broker, keys in secrets()[name].items():
        settings = decode_config(real(name)[f"/config/brokers/{broker}"].data)
        assert {key for key, value in settings.items() if looks_encrypted(value)} == keys.keys()
        for key, clear in keys.items():
            ciphers.add(cipher_of(settings[key]))
            assert decode_secret(settings[key], SECRET) == clear

    assert ciphers == ({CBC, GCM} if name == "rich" else {CBC})


@pytest.mark.parametrize("cipher", [CBC, GCM])
@pytest.mark.parametrize("clear", ["", "x", "a,b:c=d é", "😀" * 20, "p" * 300])
def test_encrypted_password_decrypts_only_with_its_secret(cipher: str, clear: str) -> None:
    settings = EncoderSettings(cipher=cipher, iterations=10, key_bits=256)

    value = encode_secret(clear, "s3cret ü", settings, entropy())

    assert looks_encrypted(value)
    assert decode_secret(value, "s3cret ü") == clear
    with pytest.raises(ZnodeFormatError) as caught:
        decode_secret(value, "another")
    assert caught.value.code == "wrong-secret"
    assert "another" not in str(caught.value)


def test_encrypted_value_has_kafkas_parameters_in_kafkas_order() -> None:
    value = encode_secret("x", SECRET, EncoderSettings(), entropy())
    theirs = decode_config(real("small")["/config/brokers/2"].data)
    (encrypted,) = (one for one in theirs.values() if looks_encrypted(one))

    def names(one: str) -> list[str]:
        return [part.rpartition(":")[0] for part in one.split(",")]

    assert names(value) == names(encrypted)


def _changed(value: str, name: str, part: str | None) -> str:
    parts = dict(one.split(":", 1) for one in value.split(","))
    if part is None:
        del parts[name]
    else:
        parts[name] = part
    return ",".join(f"{key}:{one}" for key, one in parts.items())


@pytest.mark.parametrize(
    ("name", "part", "code"),
    [
        ("cipherAlgorithm", "DES/CBC/PKCS5Padding", "unknown-cipher"),
        ("cipherAlgorithm", None, "unknown-cipher"),
        ("keyFactoryAlgorithm", "PBKDF1", "unknown-cipher"),
        ("keyLength", "64", "bad-secret"),
        ("iterations", "0", "bad-secret"),
        ("iterations", "999999999", "bad-secret"),
        ("iterations", "x", "bad-secret"),
        ("salt", "***", "bad-secret"),
        ("initializationVector", None, "bad-secret"),
        ("initializationVector", "AAAA", "wrong-secret"),
        ("encryptedPassword", "AAAA", "wrong-secret"),
        ("passwordLength", "2", "wrong-secret"),
    ],
)
@pytest.mark.parametrize("cipher", [CBC, GCM])
def test_damaged_value_is_rejected_without_showing_the_password(
    cipher: str, name: str, part: str | None, code: str
) -> None:
    value = encode_secret("geheim", "s", EncoderSettings(cipher=cipher, iterations=10), entropy())

    with pytest.raises(ZnodeFormatError) as caught:
        decode_secret(_changed(value, name, part), "s")

    assert caught.value.code == code
    assert "geheim" not in str(caught.value)


@pytest.mark.parametrize("value", ["", "x", "1,2", "encryptedPassword:", "a:b,c:d", "compression.type:x"])
def test_plain_values_do_not_look_encrypted(value: str) -> None:
    assert not looks_encrypted(value)
