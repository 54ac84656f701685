"""`python -m tests.mutants MODULE TESTS...`: makes every small change of a module in turn, and runs the tests on it.

    python -m tests.mutants quorate.ensemble.leases tests/ensemble/test_leases.py

It lists the changes that no test notices. Each is a missing test, needless code, or changes nothing.
"""

import ast
import copy
import importlib
import os
import pathlib
import signal
import sys
from collections.abc import Iterator

import pytest

_SECONDS = 120
_CPU_SECONDS = 10
"""Many changes make a loop endless."""
_OPTIONS = ("-xq", "--noconftest", "--assert=plain", "--tb=no", "-o", "addopts=", "-p", "pytest_trio.plugin")
_OPERATORS = {
    ast.Add: (ast.Sub,),
    ast.Sub: (ast.Add,),
    ast.Mult: (ast.FloorDiv,),
    ast.FloorDiv: (ast.Mult,),
    ast.Mod: (ast.FloorDiv,),
    ast.And: (ast.Or,),
    ast.Or: (ast.And,),
    ast.Lt: (ast.LtE, ast.GtE),
    ast.LtE: (ast.Lt, ast.Gt),
    ast.Gt: (ast.GtE, ast.LtE),
    ast.GtE: (ast.Gt, ast.Lt),
    ast.Eq: (ast.NotEq,),
    ast.Is: (ast.IsNot,),
    ast.IsNot: (ast.Is,),
    ast.In: (ast.NotIn,),
    ast.NotIn: (ast.In,),
}
_NAMES = {"min": "max", "max": "min", "reversed": "iter"}


def _changed(node: ast.AST, **fields: object) -> ast.AST:
    other = copy.copy(node)
    vars(other).update(fields)
    return other


def _replacements(node: ast.AST) -> Iterator[ast.AST]:
    match node:
        case ast.BinOp(op=op) | ast.AugAssign(op=op):
            yield from (_changed(node, op=one()) for one in _OPERATORS.get(type(op), ()))
        case ast.BoolOp(op=op, values=values):
            yield _changed(node, op=_OPERATORS[type(op)][0]())
            for at in range(len(values)):
                rest = values[:at] + values[at + 1 :]
                yield rest[0] if len(rest) == 1 else _changed(node, values=rest)
        case ast.Compare(ops=[op]):
            yield from (_changed(node, ops=[one()]) for one in _OPERATORS.get(type(op), ()))
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            yield operand
        case ast.Constant(value=int(value)):
            yield from (ast.Constant(value + 1), ast.Constant(value - 1))
        case ast.Name(id=name) if name in _NAMES:
            yield _changed(node, id=_NAMES[name])
        case ast.If() | ast.IfExp():
            yield from (_changed(node, test=ast.Constant(value)) for value in (True, False))
        case ast.Expr(value=ast.Call()) | ast.Assign() | ast.Delete() | ast.Return(value=None):
            yield ast.Pass()
        case _:
            pass


class _Replace(ast.NodeTransformer):
    def __init__(self, old: ast.AST, new: ast.AST) -> None:
        self._old, self._new = old, new

    def visit(self, node: ast.AST) -> ast.AST:
        return ast.copy_location(self._new, node) if node is self._old else self.generic_visit(node)


def _survives(module: str, tree: ast.AST, change: tuple[ast.AST, ast.AST] | None, tests: list[str]) -> bool:
    """In a process of its own, in which the tests are not imported yet."""
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        signal.alarm(_SECONDS)
        signal.setitimer(signal.ITIMER_PROF, _CPU_SECONDS)
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
        tree = tree if change is None else _Replace(*change).visit(tree)
        exec(compile(ast.fix_missing_locations(tree), module, "exec"), vars(sys.modules[module]))
        os._exit(pytest.main([*_OPTIONS, *tests]))
    finally:
        os._exit(1)


def _say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def main(module: str, *tests: str) -> int:
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    tree = ast.parse(pathlib.Path(importlib.import_module(module).__file__).read_text())
    if not _survives(module, tree, None, [*tests]):
        _say("The tests fail without any change.")
        return 2
    changes = [(node, new) for node in ast.walk(tree) for new in _replacements(node)]
    survivors = 0
    for node, new in sorted(changes, key=lambda change: change[0].lineno):
        if _survives(module, tree, (node, new), [*tests]):
            survivors += 1
            before, after = (ast.unparse(one).partition("\n")[0] for one in (node, new))
            _say(f"line {node.lineno}: {before}  ->  {after}")
    _say(f"{len(changes)} mutants, {survivors} survive")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if sys.argv[2:] else __doc__)
