"""Parsing of SCRAM credentials in options."""

import base64

import pytest

from quorate.admin.text.scram_text import ScramText, scram_text, user_credential, user_credentials
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.records.mechanism_names import SCRAM_SHA_256, SCRAM_SHA_512

HASH = base64.b64encode(b"h" * 32).decode()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SCRAM-SHA-256=[password=secret]", ScramText(mechanism=SCRAM_SHA_256, password="secret")),
        (
            "scram-sha-512=[iterations=8192,password=a,b=c]",
            ScramText(mechanism=SCRAM_SHA_512, iterations=8192, password="a,b=c"),
        ),
        (
            'SCRAM-SHA-256=[name="alice",password="s]e[c",iterations=-1]',
            ScramText(mechanism=SCRAM_SHA_256, name="alice", password="s]e[c"),
        ),
        (
            'SCRAM-SHA-256=[password="a,name=b",name=bob]',
            ScramText(mechanism=SCRAM_SHA_256, name="bob", password="a,name=b"),
        ),
        (
            f"SCRAM-SHA-256=[name=bob,salt=c2FsdA==,saltedpassword={HASH}]",
            ScramText(mechanism=SCRAM_SHA_256, name="bob", salt=b"salt", salted_password=b"h" * 32),
        ),
    ],
)
def test_valid_credentials_are_parsed(text, expected):
    assert scram_text("--x", text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "SCRAM-SHA-256",
        "SCRAM-SHA-256=password=hidden",
        "SCRAM-SHA-256=[]",
        "SCRAM-SHA-256=[iterations=4096]",
        "SCRAM-SHA-256=[password=]",
        "SCRAM-SHA-256=[secret=hidden,password=hidden]",
        "SCRAM-SHA-256=[password=hidden,password=hidden]",
        "SCRAM-SHA-256=[iterations=4095,password=hidden]",
        "SCRAM-SHA-256=[iterations=16385,password=hidden]",
        "SCRAM-SHA-256=[iterations=many,password=hidden]",
        "SCRAM-SHA-256=[salt=?,password=hidden]",
        "SCRAM-SHA-256=[salt=,password=hidden]",
        f"SCRAM-SHA-256=[saltedpassword={HASH}]",
        f"SCRAM-SHA-512=[salt=c2FsdA==,saltedpassword={HASH}]",
        f"SCRAM-SHA-256=[salt=c2FsdA==,password=hidden,saltedpassword={HASH}]",
        "SCRAM-SHA-1=[password=hidden]",
    ],
)
def test_invalid_credentials_get_an_error_without_the_password(text):
    with pytest.raises(WrongUsage) as caught:
        scram_text("--x", text)

    assert "hidden" not in str(caught.value)


PASSWORDS = (
    "secret",
    "x[y",
    "x]y",
    "x],y",
    "],[",
    "]",
    "[",
    'a,b=c;d"e$f@g:h',
    "a,name=b",
    "a,password=b",
    '"quoted"',
    '"a,b"',
    "'",
    " ",
    "a\\b",
    "größe€",
)


@pytest.mark.parametrize("password", PASSWORDS)
def test_any_password_reaches_both_mechanisms_as_it_was_typed(password):
    for text in (
        f"SCRAM-SHA-256=[password={password}],SCRAM-SHA-512=[password={password}]",
        f"scram-sha-256 = [iterations=8192,password={password}] , SCRAM-SHA-512=[iterations=-1,password={password}]",
    ):
        found = user_credentials("--x", text)
        assert [(one.mechanism, one.password) for one in found] == [
            (SCRAM_SHA_256, password),
            (SCRAM_SHA_512, password),
        ]


@pytest.mark.parametrize("password", [*PASSWORDS, "x],SCRAM-SHA-512=[password=y", "[x]"])
def test_a_line_of_a_file_has_one_password_with_or_without_brackets(password):
    for text in (f"SCRAM-SHA-256=password={password}", f"SCRAM-SHA-256=[password={password}]"):
        assert user_credential("--x", text, in_file=True).password == password


def test_iterations_salt_and_salted_password_are_parsed():
    (one,) = user_credentials("--x", f"SCRAM-SHA-256=[saltedpassword={HASH},iterations=5000,salt=c2FsdA==]")

    assert (one.iterations, one.salt, one.salted_password) == (5000, b"salt", b"h" * 32)


@pytest.mark.parametrize(
    ("text", "what_to_type"),
    [
        (
            "SCRAM-SHA-256=[password=hidden,iterations=8192]",
            "SCRAM-SHA-256=[iterations=8192,password=secret]",
        ),
        ("SCRAM-SHA-256=[password=hidden,salt=c2FsdA==]", "SCRAM-SHA-256=[iterations=4096,password=…]"),
        ("SCRAM-SHA-256=[password=x],hidden=[password=y]", "--add-config-file"),
        ("SCRAM-SHA-256=password=hidden", "SCRAM-SHA-256=[iterations=8192,password=secret]"),
        ("SHA-256=[password=hidden]", "use one of SCRAM-SHA-256, SCRAM-SHA-512"),
    ],
)
def test_ambiguous_credentials_get_an_error_with_a_remedy(text, what_to_type):
    with pytest.raises(WrongUsage) as caught:
        user_credentials("--x", text)

    assert what_to_type in (caught.value.remedy or "")
    assert "hidden" not in str(caught.value)


def test_a_password_is_not_shown_by_repr():
    text = scram_text("--x", f"SCRAM-SHA-256=[salt=c2FsdA==,saltedpassword={HASH}]")

    assert "hhh" not in repr(text)
    assert "secret" not in repr(scram_text("--x", "SCRAM-SHA-256=[password=secret]"))
