"""What health, `topics sizes`, `brokers describe` and the console say about the brokers' disks."""

import json
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.cluster_values import Fact, Gap, Selection
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.cli.commands.brokers import log_dirs
from quorate.cli.commands.topics import sizes
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.console.disk_view import DiskView
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import DescribeClusterBroker
from quorate.metadata.protocol.log_dirs import DescribeLogDirsRequest
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.full_disks import add_full_disks
from quorate.procedures.replicas.disk_report import data_brokers, read_log_dirs
from quorate.procedures.replicas.disks import read_disks
from quorate.procedures.replicas.largest import Unit
from tests.procedures.replicas.fake_volumes import Volume, describe_volumes

_REPLICAS = {("orders", 0): 300, ("orders", 1): 200, ("audit", 0): 400}
_REBALANCE = "`quorate partitions rebalance --by size`"


@attrs.define
class Brokers:
    """Stands for a session and its reader. Each broker has `_REPLICAS`; one without volumes does not respond."""

    volumes: dict[int, list[Volume]]
    lightweight: tuple[int, ...] = ()
    fenced: tuple[int, ...] = ()
    unlisted: tuple[int, ...] = ()
    gaps: tuple[Gap, ...] = ()
    timeout_ms: int = 1_000
    listed_replicas: list[int] = attrs.Factory(list)
    printer: Printer = attrs.Factory(lambda: Printer(OutputFormat.JSON))

    @property
    def session(self):
        return self

    async def brokers(self):
        by_id = {
            id: DescribeClusterBroker(
                broker_id=id, host="host", port=id, rack=None, is_fenced=id in self.fenced
            )
            for id in self.volumes
            if id not in self.unlisted
        }
        return BrokerList(by_id=by_id, has_fenced=True)

    async def scan(self, visit, selection):
        assert selection is Selection.ALL
        await visit([SimpleNamespace(partitions=[SimpleNamespace(replicas=(*self.volumes,))])])

    async def unfenced_addresses(self):
        return (await self.brokers()).running

    async def call_each(self, nodes, request_for):
        return {id: self._respond(id, request_for(id)) for id in nodes}

    def _respond(self, id, request):
        if not self.volumes[id]:
            return Failure(kind=FailureKind.TIMED_OUT, written=True, text="it timed out")
        if not isinstance(request, DescribeLogDirsRequest):
            return SimpleNamespace(api_keys=[] if id in self.lightweight else [SimpleNamespace(api_key=0)])
        if request.topics is None:
            self.listed_replicas.append(id)
        return describe_volumes(self.volumes[id], _REPLICAS, request)

    async def warnings(self, *, has_topic_apis=True):
        addresses = await self.unfenced_addresses()
        probes = {id: BrokerProbe(False, NodeState.RESPONDS, address) for id, address in addresses.items()}
        survey = Survey(
            diagnosis=SimpleNamespace(probes=probes),
            disks=await read_disks(self, addresses, with_replicas=False),
            has_topic_apis=has_topic_apis,
        )
        await add_full_disks(self, survey)
        return survey.warnings


@pytest.fixture(autouse=True)
def _without_a_cluster(monkeypatch):
    async def has_cordons(session):
        return False

    monkeypatch.setattr("quorate.procedures.replicas.disks.has_cordons", has_cordons)
    monkeypatch.setattr(sizes, "ClusterReader", lambda session: session)


FULL, ROOMY = Volume(total=1000), Volume(total=3000)


async def test_health_names_the_largest_topics_and_asks_only_the_full_broker():
    brokers = Brokers({1: [FULL], 2: [ROOMY]})

    (warning,) = await brokers.warnings()

    assert warning.startswith(
        "Log directory /data of broker 1 is 90 % full, with 100 B free. "
        "Its largest topics: orders (500 B), audit (400 B)."
    )
    assert _REBALANCE in warning
    assert brokers.listed_replicas == [1]


async def test_at_kafka_controllers_the_rebalance_names_a_broker():
    (warning,) = await Brokers({1: [FULL], 2: [ROOMY]}).warnings(has_topic_apis=False)

    assert "`quorate partitions rebalance --by size --bootstrap host:1`" in warning


@pytest.mark.parametrize(
    "brokers",
    [
        pytest.param(Brokers({1: [Volume(total=2000, other_bytes=800)]}), id="85 %"),
        pytest.param(Brokers({1: [Volume()]}), id="unknown"),
        pytest.param(Brokers({1: [FULL]}, lightweight=(1,)), id="lightweight"),
    ],
)
async def test_health_neither_warns_nor_asks_for_replicas(brokers):
    assert (await brokers.warnings(), brokers.listed_replicas) == ([], [])


@pytest.mark.parametrize(
    ("volumes", "advice"),
    [
        pytest.param({1: [FULL], 2: [FULL]}, "add disk space", id="all full"),
        pytest.param({1: [FULL], 2: [Volume(total=3000, is_cordoned=True)]}, "add disk space", id="cordoned"),
        pytest.param(
            {1: [FULL, Volume(path="/more", total=2000)], 2: [ROOMY]},
            "/more is only 0 % full",
            id="one of two",
        ),
        pytest.param(
            {1: [Volume(total=100_000, other_bytes=90_000)], 2: [ROOMY]}, "Other files", id="other files"
        ),
    ],
)
async def test_health_advises_no_rebalance_that_cannot_help(volumes, advice):
    warning = (await Brokers(volumes).warnings())[0]

    assert advice in warning
    assert "partitions rebalance" not in warning


async def test_health_describes_only_the_three_fullest_directories():
    brokers = Brokers({id: [Volume(total=1000, other_bytes=10 * id)] for id in range(1, 6)})

    warnings = await brokers.warnings()

    assert brokers.listed_replicas == [5, 4, 3]
    assert warnings[3].startswith("2 more log directories are above 85 %, on brokers 1, 2.")


@pytest.mark.parametrize(
    ("options", "largest"),
    [
        ({}, [("orders", None, 3000, 12), ("audit", None, 2400, 6)]),
        ({"by": Unit.PARTITION, "limit": 2}, [("audit", 0, 2400, 6), ("orders", 0, 1800, 6)]),
        ({"broker": 2, "limit": 1}, [("orders", None, 500, 2)]),
    ],
)
async def test_sizes_are_sums_over_the_replicas(capsys, options, largest):
    brokers = Brokers({id: [ROOMY] for id in range(1, 8)}, lightweight=(7,))

    await sizes.show_sizes(brokers, **options)

    document = json.loads(capsys.readouterr().out)
    assert [tuple(size.values()) for size in document["largest"]] == largest
    assert document["complete"]


async def test_sizes_that_could_not_be_read_are_not_zero(capsys):
    offline = Volume(path="/bad", is_offline=True)
    brokers = Brokers(
        {1: [ROOMY, offline], 2: [], 3: [ROOMY]}, fenced=(3,), printer=Printer(OutputFormat.TABLE)
    )

    await sizes.show_sizes(brokers)

    output = capsys.readouterr()
    assert "2 topics with at least 900 B on broker 1." in output.out
    for reason in ("1: it cannot read /bad", "2: it timed out", "3: it is fenced"):
        assert f"lack replicas of broker {reason}" in output.err
    with pytest.raises(Refused, match="The sizes are unknown"):
        await sizes.show_sizes(brokers, broker=2)


@pytest.mark.parametrize(
    ("fields", "not_read"),
    [({"unlisted": (2,)}, [2]), ({"gaps": (Gap(Fact.PARTITIONS, "some are hidden"),)}, [])],
)
async def test_sizes_are_incomplete_if_an_unlisted_broker_has_replicas_or_may_have(capsys, fields, not_read):
    await sizes.show_sizes(Brokers({1: [ROOMY], 2: [ROOMY]}, **fields))

    output = capsys.readouterr()
    document = json.loads(output.out)
    assert (document["complete"], [item["broker"] for item in document["not_read"]]) == (False, not_read)
    assert "not listed" in output.err


async def test_a_directory_that_its_broker_cannot_read_is_not_shown_as_online():
    brokers = Brokers({1: [Volume(error=ErrorCode.unknown_server_error)]})

    disks = await read_log_dirs(brokers, await data_brokers(brokers, brokers, [1]))

    _, table = log_dirs.parts(disks)
    assert table.rows[0][-1] == "unreadable (UNKNOWN_SERVER_ERROR)"
    assert log_dirs.documents(disks[1])[0]["error"]["code"] == "UNKNOWN_SERVER_ERROR"


async def test_describe_lists_each_directory_or_says_that_it_is_unknown():
    volumes = [Volume(total=1000, is_cordoned=True), Volume(path="/more", is_offline=True)]
    brokers = Brokers({1: volumes, 2: [], 3: [FULL]}, lightweight=(3,))

    disks = await read_log_dirs(brokers, await data_brokers(brokers, brokers, [1, 2, 3]))

    _, table, unknown = log_dirs.parts(disks)
    assert table.rows == [
        (1, "/data", "900 B", "100 B", "90 %", "cordoned"),
        (1, "/more", "unknown", "unknown", "unknown", "offline"),
    ]
    assert unknown == "The log directories of broker 2 are unknown: it timed out"
    assert [log_dir["free_bytes"] for log_dir in log_dirs.documents(disks[1])] == [100, None]
    assert [log_dirs.documents(disks.get(id)) for id in (2, 3)] == [None, []]


async def test_the_console_asks_a_broker_again_only_after_a_while(autojump_clock):
    brokers = Brokers({1: [FULL]})
    view = DiskView(brokers)

    for pause in (0, 1, 60):
        await trio.sleep(pause)
        document = await view.read(1, Address("host", 1))

    assert brokers.listed_replicas == [1, 1]
    assert document["directories"][0]["space"] == {
        "fill": 0.9,
        "is_high": True,
        "used": "900 B",
        "free": "100 B",
    }
    assert [row["topic"] for row in document["partitions"]] == ["audit", "orders", "orders"]
