"""Checks in one pass whether Java would compile a regular expression (java.util.regex.Pattern).

Only brokers evaluate these patterns. `java_patterns.py`, which translates the patterns that a Quorate node
evaluates, is not used here: it lacks some of Java's syntax, and compiling a translation can take seconds, which is
too long for a request.
"""

import re
from typing import Final

from quorate.metadata.configs.java_values import MAX_INT, whole_number

_MAX_DEPTH: Final = 50
_MAX_STACK_SAFE_LENGTH: Final = 1_000
_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_COMMENTS: Final = re.compile(r"(?:[ \t-\r]|#[^\0\n\r\x85\u2028\u2029]*+)*")
_UNIX_COMMENTS: Final = re.compile(r"(?:[ \t-\r]|#[^\0\n]*+)*")
_LITERALS: Final = re.compile(r"[^\\()\[{|*+?#\s]++")
_COUNT: Final = re.compile(r"\{([0-9]++)(?:,([0-9]*+))?\}")
_OPENING: Final = re.compile(r"<([a-zA-Z][a-zA-Z0-9]*+)>|<?[=!]|>|([idmsuxUc]*+)(?:-([idmsuxUc]*+))?[:)]")
_OUTSIDE_CLASSES: Final = re.compile(r"\\(?:k<([a-zA-Z0-9]++)>|b\{g\}|[1-9AbBGRXzZ])")
_PROPERTY: Final = re.compile(r"[pP](?:\{([^}]*+)\}|([A-Z]))")
_CHARACTER: Final = re.compile(
    r"u(?P<high>[dD][89abAB]H{2})\\u(?P<low>[dD][c-fC-F]H{2})|(?P<hex>xH{2}|x\{H++\}|uH{4})".replace(
        "H", "[0-9a-fA-F]"
    )
    + r"|0(?P<octal>[0-3][0-7]{2}|[0-7]{1,2})|(?P<plain>[^a-zA-Z0-9]|[tnrfae])"
)
_NAMED_CHARACTER: Final = re.compile(r"N\{[a-zA-Z0-9 ()-]++\}")
_CONTROLS: Final = dict(zip("tnrfae", "\t\n\r\f\a\x1b", strict=True))
_POSIX: Final = "Lower|Upper|Alpha|Digit|Alnum|Punct|Graph|Print|Blank|Cntrl|XDigit|Space"
_KNOWN_PROPERTY: Final = re.compile(
    rf"(?:Is|gc=|general_category=)?(?:{_POSIX}|ASCII|all|L[ultmoCD1]?|M[nce]?|N[dlo]?|P[cdseifo]?|S[mcko]?|Z[slp]?"
    r"|C[cfson]?|java(?:(?:Lower|Upper|Title)Case|Alphabetic|Ideographic|Digit|Defined|Letter|LetterOrDigit|SpaceChar"
    r"|(?:Java|Unicode)Identifier(?:Start|Part)|IdentifierIgnorable|Whitespace|ISOControl|Mirrored))"
)
_UNICODE_PROPERTY: Final = re.compile(r"(?:I[sn]|(?i:sc|script|blk|block)=)[\w .-]+", re.ASCII)


def check_pattern(pattern: str) -> str | None:
    """Validates a Java regular expression. Returns what only a broker's JVM can check, if anything.

    Raises:
        ValueError: why Java rejects the pattern.
    """
    reader = _SyntaxChecker(_QUOTED.sub(_unquoted, pattern))
    reader.sequence(0)
    if reader.peek():
        raise ValueError("a ) has no (")
    return (
        "that so long a pattern fits Java's stack"
        if len(pattern) > _MAX_STACK_SAFE_LENGTH
        else reader.unchecked_construct
    )


def _unquoted(match: re.Match[str]) -> str:
    """Expands a quoted section. Java does so before parsing, so a quoted letter can complete the escape before it."""
    if match[1] is None:
        return match[0]
    text = "".join(char if char.isalnum() or not char.isascii() else "\\" + char for char in match[1])
    return "\\x3" + text if "0" <= text[:1] <= "9" else text


class _SyntaxChecker:
    """A recursive-descent syntax checker. `unchecked_construct` describes a construct that only a JVM can check."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0
        self._flags: frozenset[str] = frozenset()
        self._names: set[str] = set()
        self._looks_behind = False
        self.unchecked_construct: str | None = None

    def peek(self) -> str:
        if "x" in self._flags:
            self._take(_UNIX_COMMENTS if "d" in self._flags else _COMMENTS)
        return self._text[self._position : self._position + 1]

    def _take(self, syntax: re.Pattern[str]) -> re.Match[str] | None:
        if match := syntax.match(self._text, self._position):
            self._position = match.end()
        return match

    def _skip(self, chars: str) -> bool:
        char = self.peek()
        is_there = char != "" and char in chars
        self._position += is_there
        return is_there

    def sequence(self, depth: int) -> None:
        while (char := self.peek()) not in ("", ")"):
            if char in "*+?":
                raise ValueError(f"a {char} has nothing to repeat")
            self._position += char in "|(["
            if char == "|" or (char == "(" and not self._group(depth + 1)):
                continue
            if char == "[":
                self._class(depth + 1)
            elif char not in "({":  # Java lets a count repeat the empty text
                self._atom()
            self._quantifier()

    def _atom(self) -> None:
        if match := self._take(_OUTSIDE_CLASSES):
            if match[1] and match[1] not in self._names:
                raise ValueError(f"no group before {match[0]} has that name")
            if self._looks_behind and match[0][1] in "k123456789":
                raise ValueError("a lookbehind cannot refer to a group")
            if match[0][1] == "X":
                self._varies_in_length()
        elif not self._take(_LITERALS):
            self._member()

    def _quantifier(self) -> None:
        if self.peek() == "{":
            match = self._take(_COUNT)
            if match is None:
                raise ValueError(r"a { begins no count; write \{ for the character")
            least, most = whole_number(match[1]), whole_number(match[2]) if match[2] else MAX_INT
            if least is None or most is None or least > most:
                raise ValueError(f"the count {match[0]} is out of range")
        elif not self._skip("*+?"):
            return
        self._skip("+?")
        self._varies_in_length()

    def _varies_in_length(self) -> None:
        if self._looks_behind:
            self.unchecked_construct = "the length of a lookbehind"

    def _group(self, depth: int) -> bool:
        """Parses a group after its `(`. Returns False if the group only sets flags."""
        _check_depth(depth)
        outer = self._flags, self._looks_behind
        if self._skip("?"):
            match = self._take(_OPENING)
            if match is None:
                raise ValueError("(? begins no group that Java has; a named one is (?<name>...)")
            if match[1] in self._names:
                raise ValueError(f"two groups are named {match[1]}")
            if match[1]:
                self._names.add(match[1])
            self._flags = self._flags.union(match[2] or "").difference(match[3] or "")
            if match[0].endswith(("=", "!")):
                self._looks_behind = match[0].startswith("<")
            if match[0].endswith(")"):
                return False
        self.sequence(depth)
        if not self._skip(")"):
            raise ValueError("a ( has no )")
        self._flags, self._looks_behind = outer
        return True

    def _class(self, depth: int) -> None:
        """Parses a character class after its `[`. A leading `]` is a member."""
        _check_depth(depth)
        self._position += self._text.startswith("^", self._position)
        is_empty = True
        while is_empty or not self._skip("]"):
            if not self.peek():
                raise ValueError("a [ has no ]")
            if self._skip("["):
                self._class(depth + 1)
            elif self._text.startswith("&&", self._position):
                self._position += 2
                if self.peek() in ("]", "&"):
                    if is_empty:
                        raise ValueError("&& has nothing to intersect")
                    self.unchecked_construct = "&& without a right side"
            else:
                self._range()
            is_empty = False

    def _range(self) -> None:
        if "x" in self._flags and self.peek() == "&":
            self.unchecked_construct = "a single & in a class under (?x)"
        first = self._member(in_range=self._text.startswith(r"\v-", self._position))
        if (
            first is not None
            and self.peek() == "-"
            and self._text[self._position + 1 : self._position + 2] not in "[]"
        ):
            self._position += 1
            self.peek()
            if self._text.startswith(r"\N", self._position):
                self._member()
            elif (last := self._member(in_range=True)) is None or last < first:
                raise ValueError("a range of characters must go from a lower to a higher one")

    def _member(self, *, in_range: bool = False) -> int | None:
        """A character's code point, or None for a class such as `\\d`."""
        if not self._skip("\\"):
            return self._next()
        if match := self._take(_CHARACTER):
            return _code_point(match)
        if match := self._take(_NAMED_CHARACTER):
            self.unchecked_construct = f"the name in \\{match[0]}"
            return 0
        if match := self._take(_PROPERTY):
            self._property(match[1] or match[2] or "")
            return None
        letter = chr(self._next())
        if letter == "c":
            return self._next() ^ 64
        if letter not in "dDhHsSvVwW":
            raise ValueError(f"the escape \\{letter} is unknown, incomplete or not allowed there")
        return ord("\v") if in_range and letter == "v" else None

    def _next(self) -> int:
        if not (char := self.peek()):
            raise ValueError("it ends within an escape or a range")
        self._position += 1
        return ord(char)

    def _property(self, name: str) -> None:
        if _KNOWN_PROPERTY.fullmatch(name) or ("U" in self._flags and re.fullmatch(f"(?ai:{_POSIX})", name)):
            return
        if not _UNICODE_PROPERTY.fullmatch(name):
            raise ValueError(f"Java has no class \\p{{{name}}}")
        # Scripts and blocks come with releases of Java.
        self.unchecked_construct = f"the name in \\p{{{name}}}"


def _check_depth(depth: int) -> None:
    if depth > _MAX_DEPTH:
        raise ValueError(f"it is nested more than {_MAX_DEPTH} levels deep")


def _code_point(match: re.Match[str]) -> int:
    if match["plain"]:
        return ord(_CONTROLS.get(match["plain"], match["plain"]))
    if match["high"]:
        return ord(bytes.fromhex(match["high"] + match["low"]).decode("utf-16-be"))
    code = int(match["octal"], 8) if match["octal"] else int(match["hex"].strip("xu{}"), 16)
    if code > 0x10FFFF:
        raise ValueError(f"\\{match[0]} is beyond Unicode")
    return code
