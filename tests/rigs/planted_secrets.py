"""Secrets that a test can recognise in any output, however they were encoded."""

import base64
from collections.abc import Iterator

MARK = "s3cr3tPlantedHere"


def secret(name: str) -> str:
    """Returns a secret that `assert_no_secret` finds. The name tells which one was found."""
    return f"{MARK}-{name}"


def assert_no_secret(text: str, remedy: str, *others: str | bytes) -> None:
    """Fails if the text has a planted secret or one of the others, even across a line break."""
    joined = "".join(text.split()).lower()
    for wanted in (MARK, *others):
        for form in _forms(wanted.encode() if isinstance(wanted, str) else wanted):
            at = joined.find("".join(form.split()).lower())
            assert at < 0, f"{remedy}. The secret is in: {joined[max(0, at - 120) : at + 80]}"


def _forms(data: bytes) -> Iterator[str]:
    yield data.decode("latin-1")
    yield repr(data)[2:-1]
    yield data.hex()
    yield data.hex(":")
    yield ",".join(map(str, data))
    for skipped in range(3):  # Base64 encodes groups of three bytes, and a secret may begin anywhere in one.
        groups = data[skipped : len(data) - (len(data) - skipped) % 3]
        yield base64.b64encode(groups).decode()
        yield base64.urlsafe_b64encode(groups).decode()
