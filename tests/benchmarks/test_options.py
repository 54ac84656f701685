"""Each benchmark has only its own options, and the sides of a comparison name installations."""

import shutil

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.options import THIS_TREE, InvalidOptions, side_commands


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("failover --partitions 50", "unrecognized arguments: --partitions"),
        ("controllers --ensembles", "unrecognized arguments: --ensembles"),
        ("peers --ensembles --systems etcd", "not allowed with argument --ensembles"),
        ("peers --ensembles --loads locks", "invalid choice: 'locks'"),
        ("failover --times 0", "must be at least 1"),
    ],
)
def test_the_parser_rejects_an_option_that_does_not_fit_the_benchmark(line, message, capsys):
    with pytest.raises(SystemExit):
        parse(line.split())

    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("peers --sides quorate", "needs --ensembles"),
        ("peers --systems quorate kafak", "kafak: give quorate, etcd"),
        ("peers --systems kafka=sh", "a name of its own"),
        ("peers --systems old=sh old=env", "a name of its own"),
        ("peers --loads", "--loads needs --ensembles"),
        ("peers --mixed --systems quorate etcd", "etcd: --mixed needs controllers"),
        ("peers --ensembles --clients 256", "do not apply to --ensembles"),
        ("ensemble-backup --znodes 9999", "at least 10000"),
    ],
)
async def test_invalid_options_end_a_benchmark_before_it_writes_a_file(line, message, tmp_path):
    arguments = parse(line.split())

    with pytest.raises(InvalidOptions, match=message):
        await BENCHMARKS[arguments.name].run(tmp_path, arguments)

    assert list(tmp_path.iterdir()) == []


def test_the_sides_are_this_tree_and_the_peer_unless_others_are_named():
    assert side_commands(None, peer="zookeeper") == {"quorate": THIS_TREE, "zookeeper": None}
    assert side_commands(["old=sh", "quorate"], peer="zookeeper") == {
        "old": (shutil.which("sh"),),
        "quorate": THIS_TREE,
    }
