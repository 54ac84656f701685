"""Draws subjects, mapping rules and login entries."""

from quorate.network.security.jaas import PLAIN
from tests.rigs.odd_certificates import BMP, CN, IA5, PRINTABLE, TELETEX, UTF8, name

_ATTRIBUTES = (
    CN, CN, CN, "2.5.4.11", "2.5.4.10", "2.5.4.6", "2.5.4.17", "0.9.2342.19200300.100.1.25",
    "1.2.840.113549.1.9.1",
)  # fmt: skip
_PIECES = (
    "admin",
    "a",
    "B",
    "1",
    "cn=admin",
    "ü",
    "卡",
    "😀",
    "e\u0301",
    "\u212a",
    "ß",
    *',+="\\<>;# \r\n\t\0*.@_',
)
_STRINGS = {
    UTF8: "utf-8",
    PRINTABLE: "latin-1",
    TELETEX: "latin-1",
    IA5: "latin-1",
    BMP: "utf-16-be",
    0x1C: "utf-32-be",
    0x12: "ascii",
}


def drawn_subject(rng):
    def attribute():
        tag = rng.choice([UTF8] * 6 + list(_STRINGS))
        text = "".join(rng.choices(_PIECES, k=rng.choice([0, 1, 1, 1, 2, 3, 4])))
        kind = rng.choice(_ATTRIBUTES)
        data = text.encode(rng.choice([_STRINGS[tag]] * 9 + ["utf-8"]), "replace")
        is_kept_difference = tag == BMP or (_STRINGS[tag] == "latin-1" and not data.isascii())
        return kind, UTF8 if is_kept_difference else tag, data

    return name(*([attribute() for _ in range(rng.choice([1] * 6 + [2]))] for _ in range(rng.randint(1, 3))))


_ATOMS = (
    "a", "b", "A", "k", "s", "i", "ü", "Ü", "1", "=", ",", " ", ".", ".", r"\.", r"\\", r"\w", r"\W", r"\d",
    r"\D", r"\s", r"\S", r"\h", r"\v", "[a-z]", "[^,]", "[^a]", "[A-Z0-9]", r"[\w&&[^b]]", r"[^\W\d]", "[a[ü]]",
    r"\p{L}", r"\p{Lu}", r"\P{Ll}", r"\p{Alpha}", r"\p{Lower}", r"\p{Upper}", r"\p{Alnum}", r"\p{Punct}",
    r"\p{Space}", r"\p{Graph}", r"\p{IsAlphabetic}", r"\p{IsLetter}", r"\p{IsLowercase}", r"\p{javaUpperCase}",
    r"\p{IsDigit}", r"\Qa.\E", r"\x61", r"\u00fc", r"\R", r"\1",
)  # fmt: skip
_ANCHORS = (
    "^", "$", r"\b", r"\b", r"\B", r"\A", r"\z", r"\Z", "(?i)", "(?U)", "(?s)", "(?m)", "(?iu)", "(?x)", "(?d)",
    "(?<=a)", "(?<!,)",
)  # fmt: skip
_REPEATS = ("", "", "", "*", "+", "?", "*?", "+?", "*+", "++", "{2}", "{1,2}", "{0,}")
_GROUPS = ("(", "(", "(", "(?:", "(?i:", "(?=", "(?!", "(?>")
_REPLACEMENTS = (
    "$1", "$1", "$1", "$0", "$2", "$3", "$12", "$01", "x", "@", r"\$", r"\\", r"\/", "$", "${who}",
)  # fmt: skip
_LETTERS = (
    *"aaabbAB1ks,= ._-", "ü", "Ü", "ß", "\u212a", "\u017f", "\u0130", "\u0131", "٣", "²", "ª", "卡", "😀",
    "\u0301", "\u093e", "\xa0", "\n", "\r", "\x1c", "\x85", "\\,",
)  # fmt: skip


def _pattern(rng, depth=0):
    parts = []
    for _ in range(rng.randint(1, 3)):
        kind = rng.random()
        if kind < 0.2:
            parts.append(rng.choice(_ANCHORS))
        elif kind < 0.4 and depth < 2:
            inner = "|".join(_pattern(rng, depth + 1) for _ in range(rng.choice([1, 1, 2])))
            parts.append(f"{rng.choice(_GROUPS)}{inner}){rng.choice(['', '', rng.choice(_REPEATS)])}")
        else:
            parts.append(rng.choice(_ATOMS) + rng.choice(_REPEATS))
    return "".join(parts)


def drawn_rules(rng):
    """Rules, and names to try them on."""
    rules, letters = [], _LETTERS
    for _ in range(rng.choice([1, 1, 1, 2])):
        flags = rng.choice(["", "", "", "(?i)", "(?U)", "(?iu)", "(?s)"])
        begin, inner = rng.choice(["^CN=", "CN=", ".*", ".*?"]), _pattern(rng)
        if flags != "(?U)" and r"\b" in inner.lower():  # beyond ASCII, this is a kept difference
            letters = [one for one in _LETTERS if one.isascii()]
        pattern = f"{flags}{begin}({inner}){rng.choice(['.*', '.*$', '(.*)', '$'])}"
        replacement = "".join(rng.choices(_REPLACEMENTS, k=rng.choice([1, 1, 2])))
        rules.append(f"RULE:{pattern}/{replacement}/{rng.choice(['', '', 'L', 'U'])}")
    rules += rng.choice([[], [], ["DEFAULT"], [""]])
    text = (
        rng.choice([",", ",", ", ", " ,\n"]).join(rules)
        if rng.random() < 0.99
        else rng.choice([",", " ", "\xa0DEFAULT"])
    )
    return text, ["CN=" + "".join(rng.choices(letters, k=rng.randint(0, 4))) for _ in range(8)]


_OPTIONS = (
    "user_a", "user_b", "user_c.d", "user_e-1", "user_ü", "user_f@g", '"user_h i"', "username", "password",
    "1a",
)  # fmt: skip
_VALUES = (
    '"p"', '"p"', '"p q"', "'p'", "p", "p-1.$_", "12", "1p", "-p", "p@q", "p/q", "p#q", "ü", "p\xa0", "p\u2003",
    '""', r'"a\"b"', r'"a\\b"', r'"a\nb"', r'"a\qb"', r'"\101\7\477"', '"a\nb"', '"a;b=c"', '"a//b"',
    '"a/*b*/"', "p//q", '"p', '"a\\\nb"',
)  # fmt: skip
_NOT_WORDS = ("user_f@g", "1a", "12", "1p", "-p", "p@q", "p#q")
_BETWEEN = (" ",) * 8 + (
    "\n",
    "\t",
    "",
    ' /* user_x="x" */ ',
    ' // user_y="y"\n',
    ' //user_y="y"\n',
    ' /*user_x="x" user_z=z*/ ',
    ' /user_y="y"\n',
    "\x01",
)


def drawn_login(rng):
    """A login entry, and the same with quotation marks around the words that Java takes only so."""
    pieces = [f"{PLAIN} ", rng.choice(["required"] * 5 + ["Optional", "needed", '"required"']), " "]
    for _ in range(rng.randint(0, 3)):
        pieces += [
            rng.choice(_OPTIONS),
            rng.choice(["=", "=", " = "]),
            rng.choice(_VALUES),
            rng.choice(_BETWEEN),
        ]
    pieces.append(rng.choice([";"] * 8 + ["", "; // done", ";;", "\n;", f"; {PLAIN} required;"]))
    return "".join(pieces), "".join(f'"{one}"' if one in _NOT_WORDS else one for one in pieces)
