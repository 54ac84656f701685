"""The imports of a command. They take most of its start-up time, and can be counted."""

import json
import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pytest

from tests.rigs.commands import environment, quorate

_CHILD: Final = """
import json, sys
sys.modules["hypothesis"] = None  # as in a user's installation
from quorate.cli.entry import main
try:
    code = main(sys.argv[1:])
except SystemExit as completed:
    code = completed.code
print(json.dumps([code, [name for name, module in sys.modules.items() if module]]), file=sys.stderr)
"""
_NOT_OURS: Final = {"quorate", "sitecustomize", "usercustomize"}
"""Besides packages: Debian's Python has a sitecustomize."""
_PYDANTIC: Final = {"annotated_types", "pydantic", "pydantic_core", "typing_inspection"}
_PARSER: Final = _PYDANTIC | {"annotated_doc", "attr", "attrs", "shellingham", "typer", "typing_extensions"}
"""typer and its dependencies."""
_CLIENT: Final = _PARSER | {"idna", "kio", "outcome", "sniffio", "sortedcontainers", "trio"}
"""trio and Kafka's definitions; no rich without a terminal, no structlog, and SCRAM only for a login."""


def _imported(args: Sequence[str], variables: dict[str, str], code: int) -> list[str]:
    ran = quorate(*args, launcher=[sys.executable, "-P", "-c", _CHILD], env=variables).checked()
    exit_code, modules = json.loads(ran.err.splitlines()[-1])
    assert exit_code == code, ran.err
    return modules


def _packages(modules: list[str]) -> set[str]:
    others = {name.partition(".")[0] for name in modules} - sys.stdlib_module_names - _NOT_OURS
    return {name for name in others if not name.startswith("_")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "code", "packages", "ours"),
    [
        (("--version",), 0, set(), 5),
        (("--help",), 0, _PARSER, 23),
        (("storage", "random-uuid"), 0, _PARSER, 30),
        (("topics", "list", "--timeout", "0.1", "--bootstrap"), 3, _CLIENT, 104),
        (("quorum", "status", "--timeout", "0.1", "--bootstrap"), 3, _CLIENT, 108),
    ],
    ids=lambda value: " ".join(value[:2]) if isinstance(value, tuple) else "",
)
def test_a_command_imports_only_the_modules_that_it_needs(
    words: Sequence[str], code: int, packages: set[str], ours: int
) -> None:
    """Raise the numbers if it needs more. Otherwise find the import with `python -X importtime`."""
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # and does not listen
        address = ["{}:{}".format(*nobody.getsockname())] if words[-1] == "--bootstrap" else []
        modules = _imported([*words, *address], {}, code)

    assert _packages(modules) <= packages
    assert len([name for name in modules if name.startswith("quorate.")]) <= ours
    assert len([name for name in modules if name.startswith("kio.schema.")]) < 50


@pytest.mark.parametrize(
    ("line", "packages"), [("quorate topics l", _PARSER), ("quorate topics list --n", _CLIENT - {"kio"})]
)
def test_completion_does_not_import_kio(line: str, packages: set[str]) -> None:
    variables = {"_QUORATE_COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}

    assert _packages(_imported([], variables, 0)) <= packages


def test_a_command_does_not_import_hypothesis_but_leaves_it_to_plug_ins(tmp_path: Path) -> None:
    child = """
import os, sys
from quorate.cli.entry import main
assert main() == 3
assert "kio.schema.errors" in sys.modules and "hypothesis" not in sys.modules and not os.listdir()
import hypothesis.strategies
"""
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # and does not listen
        words = ["cluster", "id", "--timeout", "0.1", "--bootstrap", "{}:{}".format(*nobody.getsockname())]
        subprocess.run(
            [sys.executable, "-P", "-c", child, *words], env=environment(), cwd=tmp_path, check=True
        )


@pytest.mark.parametrize(
    "program",
    [
        "import hypothesis; main(); assert sys.modules['hypothesis'] is hypothesis",
        "main(['--help'])",
    ],
)
def test_a_program_that_uses_hypothesis_keeps_kios_strategies(program: str, tmp_path: Path) -> None:
    """The folder has a fake of Hypothesis, which exits with 7 when kio registers a strategy."""
    (tmp_path / "hypothesis").mkdir()
    (tmp_path / "hypothesis/__init__.py").touch()
    (tmp_path / "hypothesis/strategies.py").write_text(
        "def __getattr__(name):\n    if name == 'register_type_strategy':\n        raise SystemExit(7)\n"
        "    raise AttributeError(name)\n"
    )
    child = f"import sys; from quorate.cli.entry import main; {program}; import quorate.metadata.protocol.own_schemas"

    ran = subprocess.run(
        [sys.executable, "-c", child, "--help"], env=environment(), cwd=tmp_path, check=False
    )

    assert ran.returncode == 7


def test_the_command_raises_the_garbage_collection_threshold() -> None:
    child = """
import gc
from quorate.cli.entry import main
usual = gc.get_threshold()
main()
assert gc.get_threshold() > usual
kept = [[] for _ in range(50_000)]
assert gc.get_count()[0] < 20_000
"""
    subprocess.run([sys.executable, "-P", "-c", child, "--help"], env=environment(), check=True)
