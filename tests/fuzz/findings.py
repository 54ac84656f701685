"""Inputs that once broke a parser, as `findings.txt` keeps them: a title line, the input, an empty line."""

import base64
import textwrap
import zlib
from pathlib import Path
from typing import Final

import attrs

KEPT: Final = Path(__file__).with_name("findings.txt")


@attrs.frozen
class Finding:
    target: str
    parser: str
    fault: str
    data: bytes = attrs.field(repr=False)

    @property
    def title(self) -> str:
        return f"{self.target} {self.parser} {self.fault}"

    def text(self) -> str:
        packed = base64.b64encode(zlib.compress(self.data, 9)).decode()
        return "\n".join([self.title, *textwrap.wrap(packed, 116), "", ""])


def read(path: Path = KEPT) -> list[Finding]:
    findings = []
    for block in filter(str.strip, path.read_text().split("\n\n")):
        title, *lines = block.splitlines()
        findings.append(Finding(*title.split(" ", 2), zlib.decompress(base64.b64decode("".join(lines)))))
    return findings
