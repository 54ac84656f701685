"""Generates docs/python-api.md from the signatures and docstrings of the public names.

It reads the source instead of the objects, because the docstrings of attributes do not exist at run time.
"""

import ast
import inspect
import itertools
import pathlib
import pkgutil
import re
import textwrap
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from tools.pages import ROOT

PAGE: Final = ROOT / "docs" / "python-api.md"

_TEMPLATE: Final = """\
# Python API reference

This page describes Quorate's public Python API: the libraries for [locks and elections](#locks-and-elections) and for
the [metadata feed](#metadata-feed), the [test clusters](#test-clusters), an
[embedded ensemble member](#embedded-ensemble-member), and the interfaces of [authorizers](#authorizer-plug-ins) and
[policies](#policy-plug-ins). Each section links a guide with complete programs, which is the better place to begin.

Quorate is beta software, so this API can still change. A release keeps working what the previous release's manual
shows, unless the [changelog](../CHANGELOG.md) names the change and says how to adapt your program. Modules that are not
on this page, and the wording of messages, may change in any release without notice.

The page is generated from the docstrings by `python -m tools.pages python_api`, so
`python -m pydoc quorate.Coordinator` shows the same text.

## Locks and elections

A `Coordinator` is a connection to a ZooKeeper ensemble. It creates a `Lock` or an `Election`, and each of those gives
you a `Tenure` for as long as your process holds the lock or leads. The guide is
[Leader election, locks and fencing tokens](coordination.md).

@ quorate: Coordinator Lock Election Tenure Leaders Leader

## Metadata feed

A `Feed` yields an `Update` for each committed change. An update has a `View` of all metadata after the change, and the
`Changes` since the previous update. The guide is [Watch metadata changes from Python](metadata-feed.md).

@ quorate: Feed Update Changes View Topic Partition Broker Acl

## Exceptions

Locks, elections and the feed raise these exceptions. Of the two that a server can cause, `Unreachable` is worth a
retry, and `Rejected` is not.

@ quorate: Error Closed InvalidArgument LockLost LockTimeout Rejected Unreachable

## Test clusters

`cluster` and `ensemble` start servers on this machine for the duration of a `with` block, and return an object with
which a test can stop, kill and pause them. The guide is [Integration testing with pytest](python-testing.md).

@ quorate.testing: cluster LocalCluster ensemble LocalEnsemble ClusterError pytest_configure

## Embedded ensemble member

Each instance of an application can [start its own member](coordination.md#start-your-own-member) of a ZooKeeper
ensemble, so that its locks need no separate servers.

@ quorate.ensemble.child: member ChildMember MemberError

## Authorizer plug-ins

You implement `Authorizer`, and a node calls it with the other types of this section.
[The guide](plug-ins.md#an-authorizer-of-your-own) explains how to install it.

@ quorate.metadata.acls.authorizers: Authorizer RequestContext Action Operation Resource

## Policy plug-ins

You implement `CreateTopicPolicy` or `AlterConfigPolicy`, and raise `PolicyViolation` to reject a request.
[The guide](plug-ins.md#policies) explains how to install a policy.

@ quorate.controller.policies: CreateTopicPolicy TopicToCreate AlterConfigPolicy ConfigsToAlter PolicyViolation
"""
"""A line that begins with `@` lists the names of a module, each of which gets a subsection."""

_LISTS: Final = {"Args:": "Arguments:", "Raises:": "Raises:"}

type _Function = ast.FunctionDef | ast.AsyncFunctionDef


def resolve(name: str) -> Callable[..., object]:
    """Returns the class or function with this dotted name."""
    return pkgutil.resolve_name(":".join(name.rsplit(".", 1)))


def _described(name: str) -> str:
    documented = inspect.unwrap(resolve(name))
    source = pathlib.Path(inspect.getfile(documented)).read_text(encoding="utf-8")
    (node,) = (node for node in ast.parse(source).body if getattr(node, "name", "") == documented.__name__)
    if isinstance(node, ast.ClassDef):
        return "\n\n".join(_class_parts(node))
    assert isinstance(node, ast.FunctionDef)
    return f"```python\n{node.name}({_parameters(node)})\n```\n\n{_markdown(node)}"


def page(describe: Callable[[str], str] = _described) -> str:
    """Returns the page. The site passes its own `describe`, which returns the text below a name's heading."""

    def subsections(line: re.Match[str]) -> str:
        names = (f"{line[1]}.{name}" for name in line[2].split())
        return "\n\n".join(f"### {name}\n\n{describe(name)}" for name in names)

    return re.sub(r"^@ ([\w.]+): (.*)$", subsections, _TEMPLATE, flags=re.MULTILINE)


def _class_parts(node: ast.ClassDef) -> Iterator[str]:
    methods = {
        part.name: part for part in node.body if isinstance(part, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    constructor = methods.get("__init__")
    # A class that documents no arguments is created by Quorate, so its constructor is not public.
    if constructor and "Args:" in (ast.get_docstring(node) or ""):
        yield f"```python\n{node.name}({_parameters(constructor)})\n```"
    yield _markdown(node)
    bases = [ast.unparse(base) for base in node.bases]
    if "Error" in bases:
        yield f"It is a subclass of {' and '.join(f'`{base}`' for base in bases)}."
    if "enum.IntEnum" in bases:
        members = (ast.unparse(part.targets[0]) for part in node.body if isinstance(part, ast.Assign))
        yield f"Its members are {', '.join(f'`{member}`' for member in members)}."
    if attributes := [*_attributes(node.body), *_attributes(constructor.body if constructor else ())]:
        yield "Attributes:\n\n" + "\n".join(attributes)
    for name, method in methods.items():
        if not name.startswith("_"):
            yield f"**`{_usage(node.name, method)}`**\n\n{_markdown(method)}"


def _attributes(body: Sequence[ast.stmt]) -> Iterator[str]:
    """Yields a list item for each public attribute that has a docstring."""
    for pair in itertools.pairwise(body):
        match pair:
            case ast.AnnAssign(target=target) | ast.Assign(targets=[target]), ast.Expr(
                ast.Constant(str(text))
            ):
                name = ast.unparse(target).removeprefix("self.")
                if not name.startswith("_"):
                    yield f"- `{name}`: {textwrap.indent(_linked(inspect.cleandoc(text)), '  ').lstrip()}"


def _usage(owner: str, method: _Function) -> str:
    if "property" in map(ast.unparse, method.decorator_list):
        return f"{owner}.{method.name}"
    prefix = "await " if isinstance(method, ast.AsyncFunctionDef) else ""
    return f"{prefix}{owner}.{method.name}({_parameters(method)})"


def _parameters(function: _Function) -> str:
    """Returns the parameters with their defaults. The annotations are left out, because they name private types."""
    for parameter in (*function.args.args, *function.args.kwonlyargs):
        parameter.annotation = None
    return re.sub(r"^self(, |$)", "", ast.unparse(function.args))


def _markdown(node: ast.ClassDef | _Function) -> str:
    """Converts a docstring in Google's style."""
    docstring = ast.get_docstring(node)
    assert docstring, f"{node.name} is public, and needs a docstring"
    text = re.sub(
        r"^(Args:|Raises:|Returns:|Example::)\n((?:\n*    .*)+)", _section, docstring, flags=re.MULTILINE
    )
    return _linked(text)


def _section(section: re.Match[str]) -> str:
    title, body = section[1], textwrap.dedent(section[2]).strip()
    if title in _LISTS:
        items = re.sub(r"^(\w+): ", r"- `\1`: ", re.sub(r"\n +", " ", body), flags=re.MULTILINE)
        return f"{_LISTS[title]}\n\n{items}"
    return f"Returns: {body}" if title == "Returns:" else f"```python\n{body}\n```"


def _linked(text: str) -> str:
    """A docstring is also read in a terminal, so it names a page as `docs/NAME.md`."""
    return re.sub(r"docs/([\w-]+\.md)", r"[\1](\1)", text)
