"""Tokens are found by their HMAC without a pass over all of them."""

from quorate.metadata.image import security
from quorate.metadata.image.security import TokensDelta, TokensImage, token_hmac
from quorate.metadata.records import DelegationTokenRecord, RemoveDelegationTokenRecord


def changed(image, added, removed=()):
    delta = TokensDelta(image)
    for token_id in added:
        delta.replay(
            DelegationTokenRecord(
                token_id=token_id,
                owner="User:a",
                requester="User:a",
                renewers=(),
                issue_timestamp=0,
                max_timestamp=1,
                expiration_timestamp=1,
            )
        )
    for token_id in removed:
        delta.replay_remove(RemoveDelegationTokenRecord(token_id=token_id))
    return delta.apply()


def found(image, *token_ids):
    return [image.id_of(token_hmac(token_id, "secret"), "secret") for token_id in token_ids]


def test_a_later_image_computes_only_the_hmacs_of_changed_tokens(monkeypatch):
    before = changed(TokensImage.EMPTY, ["kept", "gone"])
    assert found(before, "kept") == ["kept"]
    computed = []

    def counting(token_id, secret):
        computed.append(token_id)
        return token_hmac(token_id, secret)

    monkeypatch.setattr(security, "token_hmac", counting)
    after = changed(before, ["new"], removed=["gone", "unknown"])

    assert found(after, "kept", "gone", "new") == ["kept", None, "new"]
    assert found(before, "kept", "gone", "new") == ["kept", "gone", None]
    assert computed == ["new", "gone", "unknown"]
    assert after.id_of(token_hmac("kept", "secret"), "another secret") is None
