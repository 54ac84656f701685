"""Settings files in the forms of java.util.Properties and of TOML, and JAAS values."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.network.security import jaas
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings
from tests.fuzz.target import Parser, Target
from tests.fuzz.targets.samples import released_files

_PROPERTIES: Final = (
    '# note\n! note\r\na=1\rb : two \\\n  lines\nc \\u00e9\\t\\\\\nd="quoted" # note\ne=["x", "y"]\nk\\ ey\n'
)
_TOML: Final = 'a.b = 1\n"c.d" = [1.5, true,\n  "x"]\n[t.u]\nv = """two\nlines"""\nw = {x = 0x10}\n'


class InvalidLogin(Exception):
    """The ValueError of `parse_login_entry` itself; its subclasses are accidents."""


def properties(data: bytes, directory: Path) -> None:
    """What is read, written with escapes, is read again."""
    path = directory / "node.properties"
    found = _read(path, data)
    lines = [f"{_escaped(key)}={_escaped(value)}\n" for key, value in found.items()]
    try:
        again = _read(path, "".join(lines).encode())
    except InvalidSettings as error:
        raise AssertionError(f"its own values are refused: {error}") from error
    assert again == found


def toml(data: bytes, directory: Path) -> None:
    _read(directory / "node.toml", data)


def login(data: bytes, _: Path) -> None:
    entry = _login(data.decode(errors="replace"))
    options = " ".join(f"{_quoted(name)}={_quoted(value)}" for name, value in entry.options.items())
    assert jaas.parse_login_entry(f"{entry.module} required {options};") == entry


def _read(path: Path, data: bytes) -> dict[str, str]:
    """Keys and values go into requests and logs, so they must be valid Unicode."""
    path.write_bytes(data)
    texts = files.read(path).texts
    for key, text in texts.items():
        (key + text.value + text.cleaned).encode()
    return {key: text.value for key, text in texts.items()}


def _escaped(text: str) -> str:
    units = text.encode("utf-16-be").hex()
    return "".join(f"\\u{units[at : at + 4]}" for at in range(0, len(units), 4))


def _login(text: str) -> jaas.LoginEntry:
    try:
        return jaas.parse_login_entry(text)
    except ValueError as error:
        if type(error) is ValueError and "unpack" not in str(error):
            raise InvalidLogin(error) from error
        raise


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _settings(name: str) -> bytes:
    """A released file without its comments."""
    return b"\n".join(line for line in released_files()[name].splitlines() if not line.startswith(b"#"))


def _properties_seeds() -> Iterator[bytes]:
    yield from (_PROPERTIES.encode(encoding) for encoding in ("utf-8", "utf-8-sig", "utf-16"))
    yield from (b"a=\\u00e9\\ud7ff\\ud83d\\ude00", _settings("configs/kafka/broker-201.properties"))


def _login_seeds() -> Iterator[bytes]:
    yield f'{jaas.PLAIN} required username="alice" password="a\\"b" user_bob=\'x\';'.encode()
    yield f"{jaas.SCRAM} optional\n  tokenauth=true;".encode()


TARGET: Final = Target(
    (
        Parser(properties, (InvalidSettings,), _properties_seeds),
        Parser(toml, (InvalidSettings,), lambda: [_TOML.encode(), _settings("configs/single-node.toml")]),
        Parser(login, (InvalidLogin,), _login_seeds),
    ),
    (
        "server/config/files.py",
        "server/config/settings.py",
        "network/security/jaas.py",
    ),
)
