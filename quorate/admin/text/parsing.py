"""Parses option values: lists, k=v pairs, replica assignments. The syntax is that of Kafka's tools.

Commas separate. A comma inside brackets belongs to the text (`k=[a,b]`), and so does one inside quotation marks
that enclose a whole value or name (`k="a,b"`); these marks are removed. All other characters are kept as typed. An
ambiguous text is a usage error, which says what to type. Empty entries of a list are skipped.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from typing import Final

from quorate.admin.text.shell import has_secret_config, in_quotes
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.spelling import closest
from quorate.metadata.printable import printable

_QUOTED: Final = re.compile(r'"([^"]*,[^"]*)"(?=\s*(?:,|$))')
"""Matches quoted text that has a comma and extends to the end of a value."""
_JAVA_WHITESPACE: Final = "".join(map(chr, range(ord(" ") + 1)))


def trim(text: str) -> str:
    """Removes spaces and control characters from both ends of a name, as Java's `String.trim` does."""
    return text.strip(_JAVA_WHITESPACE)


def is_digits(text: str) -> bool:
    """Tells whether a text is a whole number without a sign. `int` also takes `1_0`, spaces and non-ASCII digits."""
    return text.isascii() and text.isdecimal()


def one_pair_each(option: str, texts: Iterable[str]) -> dict[str, str]:
    """Parses `--config k=v --config k=v`. The value is all that follows the first "=".

    Raises:
        WrongUsage: no "=", an empty key, or a key given twice.
    """
    pairs: dict[str, str] = {}
    for text in texts:
        _add(pairs, option, text)
    return pairs


def many_pairs(option: str, texts: Iterable[str]) -> dict[str, str]:
    """Parses `--add-config k=v,k=[v1,v2]`. Commas separate pairs, except between brackets or quotation marks.

    Raises:
        WrongUsage: see `one_pair_each`; or the end of a value is ambiguous.
    """
    pairs: dict[str, str] = {}
    for text in texts:
        if "," in text and not _is_balanced(text):
            raise WrongUsage(
                f"Invalid {option}.",
                why=f"the brackets in {_shown(text)} do not match, so the end of a value is ambiguous",
                remedy=f"repeat {option} for each key, or use --add-config-file, which takes values literally",
            )
        parts = [part for part in _split(text, brackets=True) if part]
        if (
            text.rstrip().endswith(",")
            and parts
            and has_secret_config(parts[-1])
            and parts[-1][-1] not in ']"'
        ):
            parts.append("")  # the comma may be the last character of a password
        for index, part in enumerate(parts):
            if index and "=" not in part:
                raise _stray_text_error(option, parts, index)
            _add(pairs, option, part)
    return pairs


def names(texts: Iterable[str]) -> list[str]:
    """Parses comma-separated or repeated names, and returns each once, in order."""
    parsed = (_unquote(name, brackets=False) for text in texts for name in _split(text, brackets=False))
    return list(dict.fromkeys(name for name in parsed if name))


def replica_assignment(option: str, text: str | None) -> list[tuple[int, ...]]:
    """Parses `1:2,2:3` into the replicas of each partition. The first replica is the preferred leader.

    Raises:
        WrongUsage: a part is not a broker id, or a partition has a broker twice.
    """
    partitions = []
    for part in [] if text is None else text.split(","):
        ids = part.split(":")
        if not all(is_digits(id.strip()) for id in ids):
            raise WrongUsage(
                f"Invalid {option}.",
                why=f"{part.strip()!r} is not a list of broker ids",
                remedy="separate brokers with colons and partitions with commas: 101:102,102:101",
            )
        brokers = tuple(map(int, ids))
        if len(set(brokers)) < len(brokers):
            raise WrongUsage(
                f"Invalid {option}.",
                why=f"{part.strip()} names a broker twice",
                remedy="a broker holds at most one replica of a partition",
            )
        partitions.append(brokers)
    return partitions


def broker_ids(option: str, texts: Iterable[str]) -> list[int]:
    """Parses broker ids that are comma-separated, as in `101,102`, or given in repeated options.

    Raises:
        WrongUsage: one is not a broker id.
    """
    ids = names(texts)
    for text in ids:
        if not is_digits(text):
            raise WrongUsage(
                f"Invalid {option}.",
                why=f"{text!r} is not a broker id",
                remedy="give comma-separated numbers, such as 101,102",
            )
    return [int(text) for text in ids]


def principal(option: str, text: str) -> tuple[str, str]:
    """Splits `User:alice` into type and name. The name is not split, because certificate names have commas.

    Raises:
        WrongUsage: there is no type, or no name.
    """
    text = trim(text)
    kind, colon, name = text.partition(":")
    if not (kind and colon and name):
        raise WrongUsage(
            f"Invalid {option}.",
            why=f"{text!r} is not a principal: the type is missing"
            if text and not colon
            else f"{text!r} is not a principal",
            remedy=f"write {option} {in_quotes(f'User:{text}')}"
            if text and not colon
            else "use the form TYPE:NAME, such as User:alice",
        )
    return kind, name


def unknown(option: str, kind: str, text: str, valid_values: Iterable[str]) -> WrongUsage:
    """Returns the error for an unknown option value, with the closest valid value as a suggestion."""
    choices = list(valid_values)
    close = closest(text, choices)
    return WrongUsage(
        f"Invalid {option}.",
        why=f"unknown {kind} {printable(text)}; the valid values are {', '.join(choices)}",
        remedy=None if close is None else f"did you mean {close}?",
    )


def _add(pairs: dict[str, str], option: str, text: str) -> None:
    key, equals, value = text.partition("=")
    key = key.strip()
    if not equals or not key:
        is_secret = has_secret_config(re.sub(r"[:\s]", "=", text.strip(), count=1))
        shown = "the value" if is_secret else repr(text)
        raise WrongUsage(f"Invalid {option}.", why=f"{shown} is not of the form key=value")
    if key in pairs:
        raise WrongUsage(f"Invalid {option}.", why=f"{printable(key)} is given twice")
    pairs[key] = _unquote(value.strip(), brackets=True)


def _stray_text_error(option: str, parts: list[str], index: int) -> WrongUsage:
    """Returns the error for a comma that probably belongs to a value, as in `cleanup.policy=compact,delete`."""
    key, _, value = parts[index - 1].partition("=")
    rest = next((at for at in range(index, len(parts)) if "=" in parts[at]), len(parts))
    is_secret = has_secret_config(parts[index - 1])
    whole = "VALUE" if is_secret else ",".join((value.strip(), *parts[index:rest]))
    stray = "the text after a comma" if is_secret else repr(parts[index])
    return WrongUsage(
        f"Invalid {option}.",
        why=f"{stray} is not of the form key=value",
        remedy=f"if it belongs to {key.strip()}, write {in_quotes(f'{key.strip()}=[{whole}]')}"
        + ("" if parts[index] else "; otherwise remove the last comma"),
    )


def _shown(pairs: str) -> str:
    return "the value" if has_secret_config(pairs) else repr(pairs)


def _split(text: str, *, brackets: bool) -> Iterator[str]:
    """Splits at the separating commas."""
    depth = start = position = 0
    while position < len(text):
        character = text[position]
        quoted = (
            _QUOTED.match(text, position) if not depth and _is_value_start(text, start, position) else None
        )
        if quoted is not None:
            position = quoted.end()
            continue
        if brackets:
            depth += (character == "[") - (character == "]")
        if character == "," and depth == 0:
            yield text[start:position].strip()
            start = position + 1
        position += 1
    yield text[start:].strip()


def _is_value_start(text: str, start: int, position: int) -> bool:
    """Tells whether a name or a value begins at `position`."""
    before = text[start:position].strip()
    return not before or (before.endswith("=") and before.count("=") == 1)


def _unquote(text: str, *, brackets: bool) -> str:
    """Removes the quotation marks around text with a comma or, if `brackets` is set, the enclosing brackets."""
    if brackets and text.startswith("[") and text.endswith("]") and _is_one_bracket_pair(text):
        return text[1:-1]
    quoted = _QUOTED.fullmatch(text)
    return text if quoted is None else quoted[1]


def _is_one_bracket_pair(text: str) -> bool:
    """Whether the first bracket matches the last one; also assumed if the brackets do not match."""
    return not _is_balanced(text) or _depths(text).index(0) == len(text) - 1


def _is_balanced(text: str) -> bool:
    depths = _depths(text)
    return min(depths, default=0) >= 0 and depths[-1:] in ([], [0])


def _depths(text: str) -> list[int]:
    """The bracket depth after each character."""
    return list(accumulate((character == "[") - (character == "]") for character in text))


def reject_duplicates(names: Sequence[str]) -> None:
    """Raises WrongUsage if one change names a key twice."""
    if twice := [name for name in names if names.count(name) > 1]:
        raise WrongUsage(f"{min(twice)} is given twice.", remedy="give it once")
