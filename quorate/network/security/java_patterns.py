"""Translates Java regular expressions (java.util.regex.Pattern) for Python's `re` (pure).

The two differ in syntax: named groups, properties, quoting, nested and intersected classes, and flags in the middle
of a pattern. They also differ in meaning: in Java, the shorthand classes and `(?i)` cover only ASCII by default.
Each character or class is translated under the flags in force, so the result needs no flags of its own.

The reference is JDK 25, except for word boundaries. `JavaPattern` reports the inputs for which Python's Unicode tables
cannot reproduce Java's result. It does not report characters that are newer than the JDK's tables: Python knows their
categories, while Java takes them for unassigned.
"""

import itertools
import re
import sys
import unicodedata
from collections.abc import Callable
from functools import cache
from typing import Final

import attrs

_MAX_DEPTH: Final = 50
_ANY: Final = "(?s:.)"
_QUANTIFIER: Final = r"[*+?]|\{\d+(?:,\d*)?\}"
_LINE_ENDS: Final = r"\n\r\x85\u2028\u2029"
_CONTROLS: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f", "a": "\a", "e": "\x1b"}
_SHORTHANDS: Final = {
    "d": "0-9",
    "w": "a-zA-Z0-9_",
    "s": r" \t-\r",
    "h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
    "v": r"\n-\r\x85\u2028\u2029",
}
_POSIX: Final = {
    "Lower": "a-z",
    "Upper": "A-Z",
    "ASCII": r"\x00-\x7f",
    "Alpha": "a-zA-Z",
    "Digit": "0-9",
    "Alnum": "a-zA-Z0-9",
    "Punct": r"!-/:-@\[-`{-~",
    "Graph": "!-~",
    "Print": " -~",
    "Blank": r" \t",
    "Cntrl": r"\x00-\x1f\x7f",
    "XDigit": "0-9a-fA-F",
    "Space": _SHORTHANDS["s"],
}
_CATEGORIES: Final = {
    "alpha": "L Nl",
    "alphabetic": "L Nl",
    "alnum": "L Nl Nd",
    "letter": "L",
    "letterordigit": "L Nd",
    "digit": "Nd",
    "lower": "Ll",
    "lowercase": "Ll",
    "upper": "Lu",
    "uppercase": "Lu",
    "punct": "P",
    "punctuation": "P",
}
"""The general categories of `IsLetter`, `javaLetter` and the like, and of POSIX classes under `(?U)`."""
_CATEGORY: Final = re.compile(r"L[ultmo]?|M[nce]?|N[dlo]?|P[cdseifo]?|S[mcko]?|Z[slp]?|C[cfson]?")
_CASED: Final = {"Lu", "Ll", "Lt"}
_UNICODE_SHORTHANDS: Final = {
    "d": ("Nd", ""),
    "s": ("Z", r"\t-\r\x85"),
    "w": ("L Nl Nd M Pc", r"\u200c\u200d"),
}
"""Under `(?U)`: general categories, and further members."""
_NOT_IN_CRLF: Final = r"(?!(?<=\r)\n)"
_ANCHORS: Final = {"A": r"\A", "z": r"\Z", "R": rf"(?:\r\n|[{_SHORTHANDS['v']}])"}


def _is_mark(char: str) -> bool:
    """Whether the character is a combining mark.

    Some marks are alphabetic, and at a word boundary they count as their base character.
    """
    return unicodedata.category(char).startswith("M")


def _has_other_case(char: str) -> bool:
    """Whether the character has a case without being a cased letter, such as ª and Ⓐ."""
    return (char.islower() or char.isupper()) and unicodedata.category(char) not in _CASED


def _is_beyond_ascii(char: str) -> bool:
    return not char.isascii()


def _folds_irregularly(char: str) -> bool:
    """Whether the character's case folding is irregular, as for ß, the dotless i and the Kelvin sign."""
    return char not in (char.upper().lower(), char.lower().upper()) or len(char.lower() + char.upper()) > 2


@attrs.frozen
class JavaPattern:
    """A Java regular expression, translated for `re`, with the cases in which its result may differ from Java's."""

    compiled: re.Pattern[str]
    unsure_characters: frozenset[Callable[[str], bool]]
    unsure_groups: frozenset[int]
    """The groups in which Java keeps the text of a failed attempt."""

    def agrees_with_java(self, text: str) -> bool:
        """Whether `compiled` is known to give the same result as Java for this text."""
        return text.isascii() or not any(any(map(is_unsure, text)) for is_unsure in self.unsure_characters)


def compile_java(pattern: str) -> JavaPattern:
    """Compiles a Java regular expression. Raises ValueError if it is invalid or has an unsupported construct."""
    translator = _Translator(pattern)
    try:
        compiled = re.compile(translator.whole())
    except re.error as error:
        raise ValueError(error.msg) from None
    except OverflowError as error:
        raise ValueError(str(error)) from None
    return JavaPattern(compiled, frozenset(translator.unsure_characters), frozenset(translator.unsure_groups))


class _Translator:
    """Translates one Java pattern by recursive descent."""

    def __init__(self, pattern: str) -> None:
        self._text = re.sub(r"\\Q(.*?)(?:\\E|\Z)|\\.", _unquoted, pattern, flags=re.DOTALL)
        self._position = 0
        self._flags: frozenset[str] = frozenset()
        self.unsure_characters: set[Callable[[str], bool]] = set()
        self.unsure_groups: set[int] = set()
        self._groups = 0
        self._kept_on_backtrack: set[int] = set()
        """Groups in a lookaround or an atomic group. Java does not reset them when it backtracks."""
        self._has_branches = False

    def whole(self) -> str:
        translated = self._sequence(0)
        if self._position < len(self._text):
            raise ValueError("a ) has no (")
        if self._has_branches:
            self.unsure_groups |= self._kept_on_backtrack
        return translated

    def _take(self, syntax: str) -> re.Match[str] | None:
        match = re.compile(syntax, re.DOTALL).match(self._text, self._position)
        if match is not None:
            self._position = match.end()
        return match

    def _skip_comments(self) -> None:
        if "x" in self._flags:
            self._take(r"(?:[ \t-\r]|#[^\n]*)*")

    def _sequence(self, depth: int) -> str:
        parts: list[str] = []
        while True:
            self._skip_comments()
            if self._text[self._position : self._position + 1] in ("", ")"):
                return "".join(parts)
            parts.append(self._item(depth))

    def _item(self, depth: int) -> str:
        if match := self._take(rf"\||{_QUANTIFIER}"):
            self._has_branches |= depth == 0 and match[0] == "|"
            return match[0]
        if match := self._take(r"\(\?([idmsuxU]*)(?:-([idmsuxU]*))?\)"):
            self._set_flags(match)
            return ""
        if self._take(r"\("):
            return self._group(depth + 1)
        if self._take(r"\["):
            return self._class(depth + 1)
        if match := self._take(r"[.^$]"):
            return self._translate_dot_or_anchor(match[0])
        if self._take(r"\\Z"):
            return self._end()
        if match := self._take(r"\\([AzR])"):
            return _ANCHORS[match[1]]
        if match := self._take(r"\\[bB]"):
            return self._boundary(is_negated=match[0][1] == "B")
        if match := self._take(r"\\k<(\w+)>|\\([1-9])"):
            return self._apply_case_flags(f"(?P={match[1]})" if match[1] else f"(?:{match[0]})")
        return self._named_class() or self._apply_case_flags(re.escape(self._character()))

    def _set_flags(self, match: re.Match[str]) -> None:
        on, off = ((letters or "").replace("U", "Uu") for letters in match.groups())
        self._flags = self._flags.union(on).difference(off)

    def _boundary(self, *, is_negated: bool) -> str:
        """Translates a word boundary. Letters and digits of all scripts are word characters, even without `(?U)`.

        That is JDK 17's rule. JDK 25 counts only ASCII, but following it would change clients' principals.
        """
        self.unsure_characters |= {_is_mark, _has_other_case}
        letter = f"[{self._shorthand('w')}]" if "U" in self._flags else f"[_{_in_categories('L Nd')}]"
        after_word, elsewhere = ("=", "!") if is_negated else ("!", "=")
        return f"(?:(?<={letter})(?{after_word}{letter})|(?<!{letter})(?{elsewhere}{letter}))"

    def _group(self, depth: int) -> str:
        if depth > _MAX_DEPTH:
            raise ValueError("its groups are nested too deeply")
        outer, opening = self._flags, ""
        if match := self._take(r"\?([idmsuxU]*)(?:-([idmsuxU]*))?:"):
            self._set_flags(match)
            opening = "?:"
        elif match := self._take(r"\?<([a-zA-Z][a-zA-Z0-9]*)>"):
            opening = f"?P<{match[1]}>"
        elif match := self._take(r"\?(?:<?[=!]|>)"):
            opening = match[0]
        elif self._take(r"\?"):
            raise ValueError("(? begins no group that Java has")
        self._groups += opening == "" or opening.startswith("?P")
        before = self._groups
        inner = self._sequence(depth)
        if opening.endswith(("=", "!")) or opening == "?>":
            is_optional = (
                depth > 1
                or "!" in opening
                or self._text[self._position + 1 : self._position + 2] in ("?", "*", "{")
            )
            (self.unsure_groups if is_optional else self._kept_on_backtrack).update(
                range(before + 1, self._groups + 1)
            )
        if not self._take(r"\)"):
            raise ValueError("a ( has no )")
        self._flags = outer
        return f"({opening}{inner})"

    def _translate_dot_or_anchor(self, symbol: str) -> str:
        ends = r"\n" if "d" in self._flags else _LINE_ENDS
        if symbol == ".":
            return _ANY if "s" in self._flags else f"[^{ends}]"
        if "m" in self._flags:
            whole = "" if "d" in self._flags else _NOT_IN_CRLF
            return f"(?:{whole}(?<![^{ends}])(?={_ANY}))" if symbol == "^" else f"(?:{whole}(?![^{ends}]))"
        return r"\A" if symbol == "^" else self._end()

    def _end(self) -> str:
        return r"(?=\n?\Z)" if "d" in self._flags else rf"(?={_NOT_IN_CRLF}(?:\r\n|[{_LINE_ENDS}])?\Z)"

    def _apply_case_flags(self, translated: str) -> str:
        if "i" not in self._flags:
            return translated
        if "u" not in self._flags:
            return f"(?ai:{translated})"
        self.unsure_characters.add(_folds_irregularly)
        return f"(?i:{translated})"

    def _class(self, depth: int) -> str:
        """Translates a character class after its `[`. Unions are atomic, so overlapping members do not backtrack."""
        if depth > _MAX_DEPTH:
            raise ValueError("its classes are nested too deeply")
        negated = self._take(r"\^")
        unions: list[list[str]] = [[]]
        while True:
            self._skip_comments()
            if any(unions) and self._take(r"\]"):
                break
            if self._position == len(self._text):
                raise ValueError("a [ has no ]")
            if self._take("&&"):
                unions.append([])
            elif self._take(r"\["):
                unions[-1].append(self._class(depth + 1))
            else:
                unions[-1].append(self._named_class() or self._apply_case_flags(self._range()))
        *required, last = (f"(?>{'|'.join(members)})" for members in unions if members)
        translated = "".join(f"(?={union})" for union in required) + last
        return f"(?:(?!{translated}){_ANY})" if negated else f"(?:{translated})"

    def _range(self) -> str:
        first = re.escape(self._character())
        return f"[{first}-{re.escape(self._character())}]" if self._take(r"-(?=[^\[\]])") else first

    def _named_class(self) -> str | None:
        if match := self._take(r"\\([dDwWsShHvV])"):
            members = self._shorthand(match[1].lower())
        elif match := self._take(r"\\([pP])(?:\{([^}]*)\}|(\w))"):
            members = self._property(match[2] or match[3] or "")
        else:
            return None
        return f"[^{members}]" if match[1].isupper() else f"[{members}]"

    def _shorthand(self, letter: str) -> str:
        if "U" not in self._flags or letter not in _UNICODE_SHORTHANDS:
            return _SHORTHANDS[letter]
        if letter == "w":
            self.unsure_characters.add(_has_other_case)
        categories, others = _UNICODE_SHORTHANDS[letter]
        return _in_categories(categories) + others

    def _property(self, name: str) -> str:
        """The members of `\\p{name}`, as the inside of a class. Under `(?i)`, one case stands for all."""
        bare, in_unicode = re.sub(r"^(Is|java|gc=|general_category=)", "", name), "U" in self._flags
        if _CATEGORY.fullmatch(bare):
            categories = bare
        elif bare.lower() in _CATEGORIES and (in_unicode or bare != name):
            categories = _CATEGORIES[bare.lower()]
            if categories in _CASED or "Nl" in categories:
                self.unsure_characters |= {_has_other_case, *([] if categories in _CASED else [_is_mark])}
        elif name in _POSIX:
            if in_unicode:
                self.unsure_characters.add(_is_beyond_ascii)
            return _POSIX["Alpha" if "i" in self._flags and name in ("Lower", "Upper") else name]
        else:
            raise ValueError(
                rf"\p{{{name}}} is not supported; use a POSIX class, a general category or a range"
            )
        return _in_categories("Lu Ll Lt" if "i" in self._flags and categories in _CASED else categories)

    def _character(self) -> str:
        if match := self._take(r"\\(?:x([0-9a-fA-F]{2})|x\{([0-9a-fA-F]{1,6})\}|u([0-9a-fA-F]{4}))"):
            return chr(int(match[1] or match[2] or match[3], 16))
        if match := self._take(r"\\0([0-3][0-7]{2}|[0-7]{1,2})"):
            return chr(int(match[1], 8))
        if match := self._take(r"\\c(.)"):
            return chr(ord(match[1]) ^ 64)
        if match := self._take(r"\\([tnrfae])"):
            return _CONTROLS[match[1]]
        if match := self._take(r"\\([^a-zA-Z0-9])|([^\\])"):
            return match[1] or match[2]
        raise ValueError(f"{self._text[self._position : self._position + 2]} is not supported")


def _unquoted(match: re.Match[str]) -> str:
    return match[0] if match[1] is None else "".join(rf"\x{{{ord(char):x}}}" for char in match[1])


@cache
def _in_categories(names: str) -> str:
    prefixes = tuple(names.split())
    return "".join(text for category, text in _category_ranges() if category.startswith(prefixes))


@cache
def _category_ranges() -> list[tuple[str, str]]:
    """All code points, as ranges of one category. The pass over them takes a fifth of a second."""
    ranges, first = [], 0
    for category, run in itertools.groupby(map(unicodedata.category, map(chr, range(sys.maxunicode + 1)))):
        count = len(list(run))
        ranges.append((category, rf"\U{first:08x}-\U{first + count - 1:08x}"))
        first += count
    return ranges
