"""ClickHouse has a ZooKeeper client of its own, which opens a new session after each lost connection."""

import contextlib
import pathlib
from collections.abc import Callable, Sequence
from typing import NamedTuple

import pytest

from quorate.network.ports import LOOPBACK
from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.program import Program
from tests.e2e.ensemble_clients.writer import Writer
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.full]

USERS = f"""<yandex>
    <profiles><default/></profiles>
    <quotas><default/></quotas>
    <users><default>
        <password/><networks><ip>{LOOPBACK}</ip></networks><profile>default</profile><quota>default</quota>
    </default></users>
</yandex>"""


class Replica(NamedTuple):
    http_port: int
    tcp_port: int
    interserver_port: int

    def sql(self, text: str) -> str:
        return web.request(self.http_port, "", text.encode()).strip()

    def wait_for(self, query: str, wanted: str) -> None:
        def answers() -> bool:
            with contextlib.suppress(OSError):
                return self.sql(query) == wanted
            return False

        wait_until(answers, f"{query} does not give {wanted!r}")


def _write_config(home: pathlib.Path, own: Replica, replicas: Sequence[Replica], members: Members) -> None:
    nodes = "".join(f"<node><host>{LOOPBACK}</host><port>{one.port}</port></node>" for one in members.all)
    shard = "".join(
        f"<replica><host>{LOOPBACK}</host><port>{one.tcp_port}</port></replica>" for one in replicas
    )
    home.mkdir()
    (home / "users.xml").write_text(USERS)
    (home / "config.xml").write_text(f"""<yandex>
        <logger><level>information</level><log>{home}/server.log</log></logger>
        <listen_host>{LOOPBACK}</listen_host>
        <http_port>{own.http_port}</http_port>
        <tcp_port>{own.tcp_port}</tcp_port>
        <interserver_http_host>{LOOPBACK}</interserver_http_host>
        <interserver_http_port>{own.interserver_port}</interserver_http_port>
        <path>{home}/</path>
        <users_config>users.xml</users_config>
        <mark_cache_size>100000000</mark_cache_size>
        <send_crash_reports><enabled>false</enabled></send_crash_reports>
        <zookeeper>{nodes}</zookeeper>
        <macros><replica>{home.name}</replica></macros>
        <remote_servers><both><shard>
            <internal_replication>true</internal_replication>{shard}
        </shard></both></remote_servers>
        <distributed_ddl><path>/clickhouse/ddl</path></distributed_ddl>
    </yandex>""")


@pytest.fixture
def replicas(
    members: Members, start: Callable[..., Program], free_port: Callable[[], int], tmp_path: pathlib.Path
) -> list[Replica]:
    needs("apt-get")
    root = software.debian("clickhouse-server")
    command = software.unpacked(root, next(root.glob("usr/*bin/clickhouse-server")))
    both = [Replica(free_port(), free_port(), free_port()) for _ in range(2)]
    for number, replica in enumerate(both):
        home = tmp_path / f"replica{number}"
        _write_config(home, replica, both, members)
        start([*command, f"--config-file={home}/config.xml"], home)
        replica.wait_for("SELECT 1", "1")
    return both


def test_two_replicas_store_each_row_once_through_failovers(
    members: Members, replicas: list[Replica]
) -> None:
    first, second = replicas
    engine = "ReplicatedMergeTree('/numbers', '{replica}')"
    first.sql(f"CREATE TABLE default.numbers ON CLUSTER both (n UInt64) ENGINE {engine} ORDER BY n")
    # Release 18.16 applies no ALTER of columns after a lost session, also on Apache's server.
    second.sql("ALTER TABLE default.numbers ON CLUSTER both ADD COLUMN text String")

    with Writer(lambda n: replicas[n % 2].sql(f"INSERT INTO numbers (n) VALUES ({n})")) as inserts:
        for _ in range(3):
            inserts.wait_for_more()
            members.fail_over()
        inserts.wait_for_more()

    rows = inserts.acknowledged
    for replica in replicas:
        replica.wait_for("SELECT count(), uniqExact(n) FROM numbers", f"{rows}\t{rows}")
    first.sql("ALTER TABLE numbers DELETE WHERE n < 5")
    for replica in replicas:
        replica.wait_for("SELECT count() FROM numbers WHERE text = ''", str(rows - 5))
    assert first.sql("SELECT count() FROM system.zookeeper WHERE path = '/numbers/replicas'") == "2"
    first.sql("DROP TABLE default.numbers ON CLUSTER both")
    with members.kazoo() as client:
        assert not client.exists("/numbers")


def test_a_keeper_map_and_serial_ids_survive_failovers(
    members: Members, start: Callable[..., Program]
) -> None:
    command = software.python("chdb_scenario.py", "--no-deps", "chdb-core==26.9.0")

    assert start([*command, members.hosts]).play(members.fail_over) == 3
