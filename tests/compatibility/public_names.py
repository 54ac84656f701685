"""Prints what `import quorate` promises: each public name, with its bases, members and parameters.

    python -m tests.compatibility.public_names > tests/compatibility/public_names.txt

Lines may be added to that file. A line of a release is removed only with an upgrade step in the changelog.
"""

import inspect
import sys

import quorate

_PROTOCOLS = {"__enter__", "__aenter__", "__iter__", "__aiter__", "__next__", "__anext__"}
_MADE_BY_USERS = {"Coordinator", "Feed"}


def promises():
    """Returns one line for each promise, so that an addition changes no other line."""
    lines = []
    for name in quorate.__all__:
        kind = getattr(quorate, name)
        lines.append(name)
        if issubclass(kind, Exception):
            lines += [f"{name} is a {base.__name__}" for base in _public_bases(kind)]
            continue
        if name in _MADE_BY_USERS:
            lines += _parameters(name, kind)
        for member in _members(kind):
            lines.append(f"{name}.{member}")
            value = getattr(kind, member, None)
            if inspect.isfunction(value) and member not in _PROTOCOLS:
                lines += _parameters(f"{name}.{member}", value)
    return sorted(lines)


def _public_bases(kind):
    """An internal base is no promise, so its own bases stand for it."""
    for base in kind.__bases__:
        if base.__module__ == "builtins" or base.__name__ in quorate.__all__:
            yield base
        else:
            yield from _public_bases(base)


def _members(kind):
    names = {*dir(kind), *inspect.get_annotations(kind)}
    return [name for name in names if not name.startswith("_") or name in _PROTOCOLS]


def _parameters(label, function):
    parameters = [one for one in inspect.signature(function).parameters.values() if one.name != "self"]
    for position, parameter in enumerate(parameters, 1):
        place = "keyword" if parameter.kind is parameter.KEYWORD_ONLY else f"argument {position}"
        default = "" if parameter.default is parameter.empty else f"={parameter.default!r}"
        yield f"{label}({place}: {parameter.name}{default})"


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in promises())
