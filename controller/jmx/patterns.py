"""Translates Java's regular expressions, replacement strings and JMX object name patterns (pure).

It uses `regex`, because a match of `re` has no time limit, and blocks the event loop even from another thread.
Each function raises ValueError for a text that it cannot translate.
"""

import math
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

import regex

Template = tuple[str | int, ...]
"""A replacement string, as literal texts and group numbers."""

_MAX_UNROLLED_LENGTH: Final = 1_000_000
_TOKEN: Final = regex.compile(
    r"(?s)\\Q(?P<quoted>.*?)(?:\\E|\Z)|\\k<(?P<group>\w+)>|\\x\{(?P<hex>\w{1,5})\}|\\0(?P<octal>[0-3]?[0-7]{1,2})"
    r"|\\p\{Punct\}|\\.|\[:|~~"
)
_SPELLINGS: Final = {
    r"\h": r"[ \t]", r"\H": r"[^ \t]", r"\V": r"[^\n-\r]", r"\z": r"\Z", r"\e": r"\x1b",
    r"\p{Punct}": "[[:punct:]]", "[:": r"[\:", "~~": r"\~\~",
}  # fmt: skip
_REFERENCE: Final = regex.compile(r"(?s)\$([0-9]+)|\$\{(\w+)\}|\\(.)|([^$\\]+)|.")
_PROPERTY: Final = regex.compile(r'([^,=:]+)=("(?:[^"\\]|\\.)*"|[^,=:]*)(?:,|$)')


def unrolled_length(java: str) -> int:
    """Estimates a pattern's size with its repetitions unrolled. Only repeated groups nest, so only they multiply."""
    of_groups = [max(1, int(count)) for count in regex.findall(r"(?<![\w.\]])\{\s*([0-9]+)", java)]
    of_characters = [int(count) for count in regex.findall(r"(?<=[\w.\]])(?<!\\x)\{\s*([0-9]+)", java)]
    return len(java) * math.prod(of_groups) * max([1, *of_characters])


def compile_pattern(java: str) -> regex.Pattern[str]:
    """Compiles a rule's pattern with the exporter's greedy prefix, which decides what the groups capture."""
    if unrolled_length(java) > _MAX_UNROLLED_LENGTH:
        raise ValueError("its pattern has too many counted repetitions")
    try:
        return regex.compile(f"^.*(?:{_TOKEN.sub(_translate, java)}).*$", regex.VERSION1)
    except Exception as error:  # noqa: BLE001  the parser also raises KeyError and RecursionError
        raise ValueError(f"its pattern cannot be translated: {getattr(error, 'msg', error)}") from None


def _translate(token: regex.Match[str]) -> str:
    if token["quoted"] is not None:
        return regex.escape(token["quoted"])
    if token["group"]:
        return f"(?P={token['group']})"
    if token["hex"] or token["octal"]:
        return regex.escape(chr(int(token["hex"], 16) if token["hex"] else int(token["octal"], 8)))
    return _SPELLINGS.get(token[0], token[0])


def compile_template(java: str, pattern: regex.Pattern[str]) -> Template:
    """Parses a replacement string. As in Java, `$12` is group 1 and the digit 2, unless there is a group 12."""
    parts: list[str | int] = []
    for reference in _REFERENCE.finditer(java):
        digits, name, escaped, literal = reference.groups("")
        if digits and int(digits[0]) <= pattern.groups:
            length = max(length for length in (1, 2, 3) if int(digits[:length]) <= pattern.groups)
            parts += [int(digits[:length]), digits[length:]]
        elif name in pattern.groupindex:
            parts.append(pattern.groupindex[name])
        elif escaped or literal:
            parts.append(escaped or literal)
        else:
            raise ValueError(f"{reference[0]} names no group of its pattern")
    return tuple(parts)


def expand(template: Template, match: regex.Match[str]) -> str:
    return "".join(part if isinstance(part, str) else match[part] or "" for part in template)


class ObjectName(NamedTuple):
    """The name of an MBean, or a pattern for such names."""

    domain: str
    properties: dict[str, str]
    allows_other_keys: bool

    @classmethod
    def parse(cls, text: str) -> ObjectName:
        domain, _, listed = (text or "*:*").partition(":")
        listed, wildcards = regex.subn(r"(?<![^,])\*(,|$)", "", listed)
        if _PROPERTY.sub("", listed) or not (listed or wildcards):
            raise ValueError(f"{text!a} is not an object name, such as kafka.controller:type=*,name=*")
        return cls(domain, dict(_PROPERTY.findall(listed)), wildcards > 0)

    def matches(self, name: ObjectName) -> bool:
        keys, actual = self.properties.keys(), name.properties.keys()
        if not (keys <= actual if self.allows_other_keys else keys == actual):
            return False
        pairs = [(name.domain, self.domain), *((name.properties[key], self.properties[key]) for key in keys)]
        return all(fnmatchcase(text, pattern.replace("[", "[[]")) for text, pattern in pairs)
