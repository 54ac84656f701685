"""The server's side of DIGEST-MD5 against the example of RFC 2831, section 4, and against bad responses."""

import pytest

from quorate.ensemble.logins.digest_md5 import AuthenticationFailed, DigestChallenge
from quorate.ensemble.settings import MemberSettings
from tests.ensemble.memory_rig import MemoryRig
from tests.rigs.zookeeper_requests import sasl

NONCE = b"OA6MG9tEQGm2hh"
RESPONSE = (
    b'charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",nc=00000001,'
    b'cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com",'
    b"response=d388dad90d4bbd760a152321f2143af7,qop=auth"
)
SERVER = (b"elwood.innosoft.com", b"imap/elwood.innosoft.com")
USERS = {"chris": "secret"}


def test_example_of_the_rfc_is_accepted_and_answered() -> None:
    assert DigestChallenge(NONCE, *SERVER).verify(RESPONSE, USERS) == (
        "chris",
        b"rspauth=ea40f60335c427b5527b84dbabcdfffd",
    )


@pytest.mark.parametrize(
    ("right", "wrong", "why"),
    [
        (NONCE, b"an earlier one", "does not answer this challenge"),
        (b"nc=00000001", b"nc=00000002", "does not answer this challenge"),
        (b"qop=auth", b"qop=auth-conf", "does not answer this challenge"),
        (b"imap/", b"smtp/", "service/host must be imap/"),
        (b"qop=auth", b'username="root"', "malformed at byte"),
        (b"qop=auth", b'x="' + b"x" * 4096, "more than 4096 bytes"),
        (b"cnonce", b"other", "lacks cnonce"),
        (b"chris", b"\xff\xfe", "is unknown"),
        (b"d388", b"\xff388", "the password is wrong"),
    ],
    ids=range(9),
)
def test_bad_response_is_refused_with_its_reason(right: bytes, wrong: bytes, why: str) -> None:
    with pytest.raises(AuthenticationFailed, match=why):
        DigestChallenge(NONCE, *SERVER).verify(RESPONSE.replace(right, wrong), USERS)


def test_every_cut_response_is_refused() -> None:
    for end in range(len(RESPONSE) - len(b",qop=auth")):
        with pytest.raises(AuthenticationFailed):
            DigestChallenge(NONCE, *SERVER).verify(RESPONSE[:end], USERS)


def test_each_login_gets_another_nonce() -> None:
    rig = MemoryRig(MemberSettings(sasl_users=USERS))

    assert rig.client.ask(sasl(b""))[0].body != rig.connect().ask(sasl(b""))[0].body


def test_member_without_users_answers_a_login_with_a_null_token() -> None:
    client = MemoryRig().client

    assert client.ask(sasl(b""))[0][2:] == (0, b"\xff" * 4)
    assert (client.connection.is_closed, client.connection.identities) == (False, ())
