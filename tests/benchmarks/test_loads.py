"""The loads of `benchmarks peers --ensembles`: their option, their table, and a generator that a wrong server fails."""

import contextlib
import functools
import itertools
import random
import resource
import shutil
import struct

import pytest
from kazoo.protocol.serialization import GetChildren2, GetData, SetData, Transaction

from benchmarks.__main__ import parse
from benchmarks.load import LoadFailed
from benchmarks.peers import loads
from benchmarks.peers.options import chosen_loads
from benchmarks.peers.report import side_by_side
from benchmarks.peers.warm_up import CpuTime
from quorate.network.ports import HeldPorts
from tests.benchmarks.tampering_proxy import EVENT, tampering_proxy
from tests.rigs.zookeeper_servers import Server


@pytest.mark.parametrize(
    ("options", "chosen"),
    [("", None), ("--loads", list(loads.LOADS)), ("--loads lock reads lock", ["reads", "lock"])],
)
def test_the_option_selects_no_load_every_load_or_the_named_ones(options, chosen):
    assert chosen_loads(parse(f"peers --ensembles {options}".split())) == chosen


def _measurement(operations, members):
    return loads.Measurement(operations=operations, seconds=2.0, generator_cpu_s=1.0, members=members)


def test_the_table_has_medians_and_ratios_and_leaves_out_the_time_of_compilers():
    ours = [_measurement(count, CpuTime(total_s=3.0, compiling_s=0.0)) for count in (9000, 1000, 3000)]
    theirs = [_measurement(6000, CpuTime(total_s=4.0, compiling_s=1.0))]
    columns = [loads.figures({"lock": ours}), loads.figures({"lock": theirs})]

    rows = {title: [column[title] for column in columns] for title in columns[0]}

    assert side_by_side(["quorate", "zookeeper"], rows).splitlines()[2:] == [
        "| lock handoff: operations/s | 1,500 | 3,000 | 0.50 |",
        "| lock handoff: members' CPU µs/operation | 1,000 | 500 | 2.00 |",
        "| lock handoff: generator's % of the CPU time | 25 | 20 | 1.25 |",
    ]


def test_without_go_the_message_says_what_to_install(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(SystemExit, match="The loads need Go"):
        loads.build_generator(tmp_path)


@pytest.fixture(scope="module")
def generate(tmp_path_factory):
    """Runs a load briefly. The members' clock advances by a second at each reading."""
    if shutil.which("go") is None:
        pytest.skip("needs Go")
    program = loads.build_generator(tmp_path_factory.mktemp("generator"))
    readings = (CpuTime(total_s=float(seconds), compiling_s=0.0) for seconds in itertools.count())
    return functools.partial(loads.generate, program, seconds=0.3, cpu_time=lambda: next(readings))


@contextlib.contextmanager
def _member(home):
    # The member and the proxy need more than the usual 1,024 files for the watchers.
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 4 * loads.MOST_SESSIONS), limits[1]))
    with HeldPorts() as ports:
        port = ports.reserve(random.Random())
        settings = {"dataDir": home / "data", "clientPort": port, "tickTime": 2000, "maxClientCnxns": 0}
        member = Server(home, settings)
        try:
            member.start()
            member.wait_until_serving()
            yield port
        finally:
            member.stop()
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.full
def test_every_load_runs_on_a_member(generate, tmp_path):
    with _member(tmp_path) as port:
        measurements = [generate(name, ports=[port]) for name in loads.LOADS]

    for measurement in measurements:
        assert measurement.operations > 0
        assert measurement.generator_cpu_s > 0
        assert measurement.members.total_s == 1


@pytest.fixture(scope="module")
def member_port(tmp_path_factory):
    """The faults share a member, so that the generator creates its znodes only once."""
    with _member(tmp_path_factory.mktemp("member")) as port:
        yield port


def _overwrite(tampered_operation, offset, replacement):
    """Returns a fault that overwrites bytes in each response to one operation."""

    def tamper(operation, response):
        if operation != tampered_operation:
            return [response]
        return [response[:offset] + replacement + response[offset + len(replacement) :]]

    return tamper


def _repeat_events(operation, response):
    return [response, response] if operation == EVENT else [response]


XID, ZXID, ERROR, BODY = 0, 4, 12, 16
"""The offsets in a response."""
ZNODE, STAMP = BODY + 4, BODY + 12
"""The offsets of the two fields of the generator's values in the response to a getData."""

FAULTS = {
    "order": ("reads", _overwrite(GetData.type, XID, struct.pack(">i", 7)), "got the response to 7"),
    "zxid": ("reads", _overwrite(GetData.type, ZXID, bytes(8)), "went back"),
    "error": ("sets-pipelined", _overwrite(SetData.type, ERROR, struct.pack(">i", -103)), "the error -103"),
    "another znode": ("reads", _overwrite(GetData.type, ZNODE, b"\x01"), "a read returned the value"),
    "stale read": ("mix-pipelined", _overwrite(GetData.type, STAMP, bytes(8)), "a read returned the value"),
    "children": ("children", _overwrite(GetChildren2.type, BODY, bytes(4)), "a listing has 0 children"),
    "rollback": ("multi", _overwrite(Transaction.type, BODY, struct.pack(">i", -1)), "a result of type -1"),
    "two events": ("watchers", _repeat_events, "the surplus event"),
    "two holders": ("lock", _overwrite(GetChildren2.type, BODY, bytes(4)), "got the lock before"),
}


@pytest.mark.full
@pytest.mark.parametrize(("name", "tamper", "message"), FAULTS.values(), ids=FAULTS)
def test_a_wrong_server_fails_the_load(generate, member_port, name, tamper, message):
    with tampering_proxy(member_port, tamper) as port, pytest.raises(LoadFailed, match=message):
        generate(name, ports=[port], seconds=30)
