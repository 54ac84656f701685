"""The commands of the metadata's side of `migrate offline`, on a ZooKeeper server of the test's own."""

import json
import re
import socket
import subprocess
import threading

import attrs
import pytest
import trio

from quorate.disks.kafka_disks.inventory import read_inventory, write_inventory
from quorate.ensemble import child
from quorate.local.cluster import QUORATE
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.clock import wall_ms
from quorate.procedures.backups.backup import backup_bytes, read_backup
from quorate.procedures.offline_migration.formats import (
    Acl,
    BrokerPlan,
    Controller,
    Quota,
    write_manifest,
)
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, encode_secret
from quorate.zookeeper.tree_dump import Dump, dump_lines
from quorate.zookeeper.tree_loading import load_tree
from quorate.zookeeper.znodes import Create, SetData
from tests import SOURCE
from tests.cli.command import check_golden, dev_cluster
from tests.cli.commands.documented_json import EXAMPLES, check_documented
from tests.procedures.offline_migration.hosts import FIRST, Host, batch
from tests.procedures.offline_migration.stopped import (
    CLUSTER,
    CONFIG,
    ORDERS,
    STATE,
    broker,
    config,
    converting,
    directory,
    state,
    tree,
)
from tests.rigs.commands import Ran
from tests.rigs.json_examples import members
from tests.zookeeper.kafka_znodes.trees import BROKER

DROPPED = {CONFIG: config({"message.format.version": "0.10.2"})}


@pytest.fixture
def run(run, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    return lambda line: run(*line.split())


@pytest.fixture
def zookeeper(tmp_path):
    """The address of a server with the stopped cluster."""

    async def load(address):
        async with connected(ConnectSettings(hosts=address)) as session:
            await load_tree(session, tree(DROPPED))

    zoo_cfg = tmp_path / "zoo.cfg"
    zoo_cfg.write_text(f"dataDir={tmp_path / 'zookeeper'}\nclientPortAddress=127.0.0.1\nclientPort=0\n")
    with child.member(zoo_cfg, log=tmp_path / "zookeeper.log") as member:
        trio.run(load, member.address)
        yield member.address


@pytest.fixture
def controller():
    """A socket of the test's own, which does not listen yet."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


@pytest.fixture
def convert(zookeeper, controller, tmp_path):
    """The command line without its inventories, which are 1.json and 2.json."""
    for id in (1, 2):
        data = directory(ORDERS, path=f"data-{id}")
        write_inventory(tmp_path / f"{id}.json", broker(id, taken_at_ms=wall_ms(), directories=(data,)))
    address = f"127.0.0.1:{controller.getsockname()[1]}"
    return f"migrate offline convert --zookeeper {zookeeper} --to 4.4 --controllers 100@{address} --out move"


@pytest.fixture(scope="module")
def unguarded(tmp_path_factory):
    """The ready line of a cluster whose broker has an authorizer, and whose controller has none."""
    spec = ClusterSpec(
        controllers=1,
        brokers=1,
        controller_settings={"broker.session.timeout.ms": "120000"},
        broker_settings={"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"},
    )
    with dev_cluster(tmp_path_factory.mktemp("unguarded") / "cluster", spec) as ready:
        yield ready


def golden(name: str, ran: Ran, replaced: dict[str, str] | None = None) -> None:
    check_golden(f"migrate-offline-{name}", f"{ran.out}---- exit code {ran.code}\n{ran.err}", replaced)


def is_documented(command: str, ran: Ran) -> bool:
    return members(json.loads(ran.out)) == members(json.loads(EXAMPLES[command]))


def test_plan_says_beforehand_what_will_block(run, tmp_path):
    running = {"/brokers/ids/1": BROKER, CONFIG: config({"segment.bytes": "100000"})}
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree(running)))))

    golden("plan", run("migrate plan --dump dump --to 4.4"))
    golden("plan-3.9", run("migrate plan --dump dump --to 3.9"))
    assert run("migrate plan --dump dump --to 4.4 --lenient topics").code == 2


def test_plan_needs_the_release_if_it_decides_the_address(run, tmp_path):
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree()))))
    (tmp_path / "old").write_text("broker.id=1\nlog.dirs=/data\nport=6667\n")
    plan = "migrate plan --dump dump --to 4.4 --server-properties old"

    unknown, stated = run(plan), run(f"{plan} --from 3.9")

    assert (unknown.code, stated.code, run(f"{plan} --from 4.0").code) == (10, 0, 2)
    assert "--from RELEASE" in unknown.out
    assert "ignores port" in stated.out


def test_plan_names_what_prepare_will_refuse_in_a_brokers_file(run, tmp_path):
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree()))))
    plain = "broker.id=-1\nlog.dirs=/of/another/host\nzookeeper.connect=zk\n"
    files = {
        "plain": plain,
        "settled": f"{plain}log.segment.bytes=1000\nunclean.leader.election.enable=true\n",
        "java": f"{plain}authorizer.class.name=com.example.Own\nsuper.users=User:ANONYMOUS\n",
        "blocked": f"{plain}authorizer.zookeeper.url=other\n",
        "relative": "log.dirs=data\n",
        "kraft": f"{plain}process.roles=broker\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    plan = "migrate plan --dump dump --to 4.4 --server-properties"

    golden("plan-files", run(f"{plan} plain --server-properties settled --server-properties blocked"))
    codes = {name: run(f"{plan} {name}").code for name in (*files, "missing")}
    assert codes == {
        "plain": 0,
        "settled": 0,
        "java": 10,
        "blocked": 10,
        "relative": 1,
        "kraft": 1,
        "missing": 1,
    }
    assert run(f"{plan} java --controllers-of kafka").code == 0
    assert run("migrate plan --dump dump --server-properties plain").code == 2


def test_convert_prints_the_next_steps_and_can_be_repeated(run, convert, zookeeper, tmp_path):
    golden("convert-blocked", run(f"{convert} 1.json"))
    assert run(f"{convert} 1.json 2.json --dry-run").code == 0
    assert not (tmp_path / "move").exists()
    assert run(f"zookeeper get /controller --zookeeper {zookeeper}").code == 1

    first, again = run(f"{convert} 1.json 2.json"), run(f"{convert} 2.json 1.json --output json")

    golden("convert", first, {json.loads(again.out)["initial_controllers"]: "VOTERS", zookeeper: "ZOOKEEPER"})
    assert is_documented("migrate offline convert", again)
    assert run(f"zookeeper get /controller --zookeeper {zookeeper}").code == 0


def test_convert_writes_the_controllers_files_again_unless_they_were_edited(run, convert, tmp_path):
    path = tmp_path / "move" / "controller-100.properties"
    run(f"{convert} 1.json 2.json")

    again = run(f"{convert} 1.json 2.json --metadata-dir here --controller-set num.partitions=7")

    assert (again.code, path.stat().st_mode & 0o777) == (0, 0o600)
    assert "\nnum.partitions=7\n" in path.read_text()
    assert run(f"storage restore move/metadata.backup {path}").code == 0
    assert (tmp_path / "here" / "controller-100" / "meta.properties").exists()
    path.write_text(edited := f"{path.read_text()}num.partitions=8\n")
    assert "was edited" in run(f"{convert} 1.json 2.json").err
    assert path.read_text() == edited
    assert run(f"{convert} 1.json 2.json --controller-set node.id=1").code == 2


@pytest.mark.parametrize(
    "text", ["", "c:9093", "1@c", "1@c:0", "-1@c:1", "1@c:1,1@d:1", "1@c:1,2@c:1", "1@c:1,"]
)
def test_convert_rejects_bad_controllers(run, controller, text):
    zookeeper = f"127.0.0.1:{controller.getsockname()[1]}"

    ran = run(
        f"migrate offline convert --zookeeper {zookeeper} --to 4.4 --controllers={text} --out move 1.json"
    )

    assert (ran.code, ran.err.split("\n")[0]) == (2, "Invalid --controllers.")


def test_plan_blocks_on_a_broker_that_is_needed_until_it_is_declared_lost(run, tmp_path):
    running = {"/brokers/ids/1": BROKER, STATE: state(isr=[2])}
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree(running)))))

    blocked, declared = (run(f"migrate plan --dump dump --to 4.4 {more}") for more in ("", "--lost-broker 2"))

    assert (blocked.code, declared.code) == (10, 0)
    assert "--lost-broker 2" in blocked.out
    assert "lost-tail" in declared.out


async def store(address: str, *ops) -> None:
    async with connected(ConnectSettings(hosts=address)) as session:
        await session.multi(ops)


def own_host(run, tmp_path, settings="") -> Host:
    """Broker 1, with its inventory in 1.json."""
    host = Host.make(tmp_path / "host", settings, cluster_id=CLUSTER)
    host.replica("orders-0", {FIRST: batch(99, epoch=9)})
    run(f"migrate offline inspect {host.config} --out 1.json")
    return host


def test_revert_releases_the_claim_unless_the_new_cluster_has_started(run, convert, zookeeper, tmp_path):
    host = own_host(run, tmp_path)
    assert run(f"{convert} 1.json 2.json").code == 0
    revert = f"migrate offline revert --zookeeper {zookeeper} --manifest move/manifest.json"
    assert "older than the conversion" in run(f"{revert} --inventory 2.json").out
    revert += " --lost-broker 2"

    prepare = f"migrate offline prepare {host.config} --manifest move/manifest.json --zookeeper {zookeeper}"
    assert run(prepare).code == 0
    host.start_in_kraft_mode()
    refused = run(revert)
    assert (refused.code, "has started in KRaft mode" in refused.err) == (1, True)
    assert "cannot be reported to the claim" in run(f"migrate offline revert {host.config}").err
    assert "has started in KRaft mode" in run(revert).err
    for path in host.root.glob("*/quorate-offline.reverted"):
        path.unlink()

    golden("revert", run(revert))
    assert "nothing is left to do" in run(revert).out
    assert is_documented("migrate offline revert", run(f"{revert} --dry-run --output json"))
    assert "does not have this manifest's claim" in run(prepare).err
    assert run(f"{revert} server.properties").code == run("migrate offline revert").code == 2


def test_revert_waits_for_another_host_which_finds_zookeeper_in_its_file(run, convert, zookeeper, tmp_path):
    host = own_host(run, tmp_path, f"zookeeper.connect={zookeeper}\n")
    run(f"{convert} 1.json 2.json")
    prepare = f"migrate offline prepare {host.config} --manifest move/manifest.json"
    for line in (
        prepare,
        f"migrate offline revert {host.config}",
        prepare,
    ):  # the second withdraws the report
        assert run(line).code == 0
    host.root.rename(tmp_path / "elsewhere")
    waiting = run(
        f"migrate offline revert --zookeeper {zookeeper} --manifest move/manifest.json --lost-broker 2"
    )
    (tmp_path / "elsewhere").rename(host.root)

    assert (waiting.code, "has compared the disks of brokers 1 on their hosts" in waiting.out) == (0, True)
    assert f"Cluster: id {CLUSTER}\n" in run(f"migrate offline revert {host.config} --dry-run").checked().err
    assert run(f"zookeeper get /controller --zookeeper {zookeeper}").code == 0
    assert "The claim is released" in run(f"migrate offline revert {host.config}").out
    assert run(f"zookeeper get /controller --zookeeper {zookeeper}").code == 1


def test_prepare_reads_a_dynamic_password_from_zookeeper_unless_it_has_changed(
    run, convert, zookeeper, tmp_path
):
    key, secret = "listener.name.client.ssl.key.password", "password.encoder.secret=s\n"
    stored = config({key: encode_secret("current", "s", EncoderSettings(), bytes)}).encode()

    trio.run(store, zookeeper, Create("/config/brokers"), Create("/config/brokers/1", stored))
    host = own_host(run, tmp_path, f"zookeeper.connect={zookeeper}\n{secret}{key}=revoked\n")
    assert run(f"{convert} 1.json 2.json --zookeeper-config {host.config}").code == 0
    (tmp_path / "move" / "metadata.backup").unlink()
    prepare = f"migrate offline prepare {host.config} --manifest move/manifest.json"

    assert (run(prepare).code, f"\n{key}=current\n" in host.new_config.read_text()) == (0, True)
    trio.run(store, zookeeper, SetData("/config/brokers/1", stored))
    assert all(part in run(prepare).err for part in ("has changed since `convert`", "copy metadata.backup"))


def test_restore_refuses_the_backup_of_an_earlier_attempt(run, convert, zookeeper):
    there = f"--zookeeper {zookeeper}"
    restore = f"storage restore move/metadata.backup move/controller-100.properties {there}"
    run(f"{convert} 1.json 2.json --metadata-dir here")
    run(f"migrate offline revert {there} --manifest move/manifest.json --lost-broker 1 --lost-broker 2")
    assert "of an earlier attempt" in run(restore).err
    trio.run(store, zookeeper, SetData(CONFIG, config({"retention.ms": "5"}).encode()))
    run(f"{convert} 1.json 2.json --metadata-dir here".replace("--out move", "--out second"))

    assert "of an earlier attempt" in run(restore).err
    assert run(restore.replace("move/", "second/")).code == 0


OWN = "listener.name.in.plain.sasl"
SASL = "listener.security.protocol.map=IN:SASL_PLAINTEXT\ninter.broker.listener.name=IN\n"
PLAIN = f"{SASL}sasl.mechanism.inter.broker.protocol=PLAIN\n"
OAUTH = f"{SASL}sasl.mechanism.inter.broker.protocol=OAUTHBEARER\n"


@pytest.mark.parametrize(
    ("settings", "code", "remedy"),
    [
        (OAUTH, "controller-login", "--controllers-of kafka"),
        (OAUTH, "controller-login", "--controller-security SSL"),
        (
            f"{PLAIN}{OWN}.jaas.config=x\n{OWN}.server.callback.handler.class=a.B\n",
            "controller-login",
            "--controllers-of kafka",
        ),
        (PLAIN, "controller-secret", "--controller-set listener.name.controller.plain.sasl.jaas.config=x"),
        (PLAIN, "controller-secret", "--controllers-of kafka"),
    ],
)
def test_plan_blocks_on_what_the_controllers_cannot_carry(run, tmp_path, settings, code, remedy):
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree()))))
    (tmp_path / "file").write_text(f"log.dirs=/data\n{settings}")
    plan = "migrate plan --dump dump --to 4.4 --server-properties file --output json"

    troubles = json.loads(run(plan).out)["troubles"]
    check_documented("migrate plan --to", json.loads(run(plan).out))

    assert [one["code"] for one in troubles if one["severity"] == "blocker"] == [code]
    assert run(f"{plan} {remedy}").code == 0


def test_convert_withholds_controllers_files_that_lack_a_secret(run, convert, tmp_path):
    for id in (1, 2):
        inventory = read_inventory(tmp_path / f"{id}.json")
        write_inventory(tmp_path / f"{id}.json", attrs.evolve(inventory, token_secret="abcdef"))

    def written(more: str) -> list[str]:
        named = json.loads(run(f"{convert} 1.json 2.json --output json {more}").out)["controller_configs"]
        assert named == [str(path.relative_to(tmp_path)) for path in tmp_path.glob("move/controller-*")]
        return named

    assert written("") == ["move/controller-100.properties.incomplete"]
    assert written("--controller-set delegation.token.secret.key=s") == ["move/controller-100.properties"]


def test_every_command_that_a_remedy_names_exists(run):
    sources = [
        *(SOURCE / "procedures" / "offline_migration").rglob("*.py"),
        *(SOURCE / "cli/commands/migrate/offline").glob("*.py"),
    ]
    pattern = r"\bquorate ((?:migrate offline|[a-z]+) [a-z][a-z-]+)"
    named = {command for path in sources for command in re.findall(pattern, path.read_text())}

    assert len(named) > 8
    assert [command for command in sorted(named) if run(f"{command} --help").code] == []


def test_revert_without_a_backup_refuses_while_a_controller_listens(run, convert, zookeeper, controller):
    run(f"{convert} 1.json 2.json")
    controller.listen()
    threading.Thread(target=lambda: controller.accept()[0].close(), daemon=True).start()

    ran = run(f"migrate offline revert --zookeeper {zookeeper} --manifest move/manifest.json")

    assert (ran.code, ran.messages.split(",")[0]) == (1, "Controller 100 is running")


@pytest.mark.slow
@pytest.mark.parametrize("is_reachable", [True, False])
def test_verify_fails_on_a_controller_without_the_brokers_authorizer(
    run, unguarded, controller, tmp_path, is_reachable
):
    """A controller that does not answer is asked through a broker."""
    host, _, port = unguarded["bootstrap_controllers"].rpartition(":")
    voter = Controller(id=1, host=host, port=int(port) if is_reachable else controller.getsockname()[1])
    old = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "delete.topic.enable": "false"}
    plan = BrokerPlan(id=101, host="", server_properties="", settings=old, config=old, directories=())
    manifest = attrs.evolve(
        converting().manifest,
        cluster_id=unguarded["cluster_id"],
        controllers=(voter,),
        brokers=(plan,),
        topics={},
    )
    write_manifest(tmp_path / "manifest", manifest)

    ran = run(
        f"migrate offline verify --manifest manifest --bootstrap {unguarded['bootstrap']} --output json"
    )

    checks = {one["about"]: one for one in json.loads(ran.out)["checks"]}
    assert [checks[about]["outcome"] for about in ("ACLs", "authorization", "controller configs")] == [
        "passed", "failed", "failed" if is_reachable else "not checked",
    ]  # fmt: skip


def test_verify_reads_the_settings_of_a_running_cluster(run, cluster, tmp_path):
    """Quorate's brokers have no logs: leaders and end offsets are verified with Kafka's, end to end."""
    there = f"--bootstrap {cluster['bootstrap']}"
    run(f"acls add --topic moved --allow-principal User:moved --operation Read {there}")
    run(f"quotas alter --user moved --add-config producer_byte_rate=1024 {there}")
    run(f"users create --user moved --add-config SCRAM-SHA-256=[iterations=4096,password=x] {there}")
    manifest = attrs.evolve(
        converting().manifest,
        brokers=(BrokerPlan(id=101, host="", server_properties="", directories=()),),
        controllers=(),
        topics={},
        acls=tuple(Acl(2, "moved", 3, f"User:{name}", "*", 3, 3) for name in ("moved", "lost")),
        users={name: {"SCRAM-SHA-256": 4096} for name in ("moved", "lost")},
        quotas=tuple(
            Quota(entity={"user": name}, values={"producer_byte_rate": "1024.0"})
            for name in ("moved", "lost")
        ),
        broker_configs={"101": {"lost.key": "1"}},
    )
    verify = f"migrate offline verify --manifest manifest {there}"
    write_manifest(tmp_path / "manifest", manifest)
    assert "and the manifest is of" in run(verify).err
    write_manifest(tmp_path / "manifest", attrs.evolve(manifest, cluster_id=cluster["cluster_id"]))
    write_inventory(tmp_path / "early", broker(101, cluster_id=None))
    assert "from before the start" in run(f"{verify} --inventory early").err

    for _ in range(100):  # a broker may not have the newest change yet
        ran = run(f"{verify} --output json")
        missing = [
            one for check in json.loads(ran.out)["checks"] for one in check["differences"] if "missing" in one
        ]
        if len(missing) == 4:
            break

    assert (ran.code, is_documented("migrate offline verify", ran)) == (10, True)
    assert missing == [
        "broker 101: lost.key is missing",
        "ALLOW READ for User:lost from * on topic moved is missing",
        "user lost is missing",
        "user 'lost': producer_byte_rate is missing",
    ]


@pytest.mark.slow
def test_each_broker_may_have_its_own_secret(run, convert, zookeeper, tmp_path):
    files, nodes = "", [Create("/config/brokers")]
    for id in (1, 2):
        password = encode_secret("current", f"s{id}", EncoderSettings(), bytes)
        nodes.append(
            Create(f"/config/brokers/{id}", config({"listener.name.a.ssl.key.password": password}).encode())
        )
        inventory = read_inventory(tmp_path / f"{id}.json")
        write_inventory(
            tmp_path / f"{id}.json", attrs.evolve(inventory, config={"password.encoder.secret": None})
        )
        (tmp_path / f"file-{id}").write_text(
            f"broker.id={id}\nlog.dirs=/data\npassword.encoder.secret=s{id}\n"
        )
        files += f" --server-properties file-{id}"
    trio.run(store, zookeeper, *nodes)

    assert run(f"migrate plan --zookeeper {zookeeper} --to 4.4{files}").code == 0
    assert run(f"{convert} 1.json 2.json{files}").code == 0
    first = read_backup(tmp_path / "move" / "metadata.backup")
    later = attrs.evolve(first.image, provenance=attrs.evolve(first.image.provenance, offset=5))
    (tmp_path / "last").write_bytes(backup_bytes(CLUSTER, later, None))
    back = f"migrate offline revert --zookeeper {zookeeper} --manifest move/manifest.json --backup last"
    assert "wrong-secret" in run(f"{back} --zookeeper-config file-1").out
    done = json.loads(run(f"{back}{files} --output json").out)
    assert (done["troubles"], "broker configs" in done["writes"]) == ([], False)


@pytest.mark.parametrize("store", ["ssl.keystore", "ssl.truststore"])
def test_plan_blocks_on_a_store_that_only_java_reads(run, tmp_path, store):
    (tmp_path / "dump").write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree()))))
    settings = (
        f"log.dirs=/data\nlisteners=SSL://:9093\nsecurity.inter.broker.protocol=SSL\n{store}.location=store\n"
    )
    (tmp_path / "file").write_text(f"{settings}{store}.type=JCEKS\n")
    plan = "migrate plan --dump dump --to 4.4 --server-properties file"

    blocked = run(plan)

    assert (blocked.code, "controller-store" in blocked.out) == (10, True)
    remedy = " ".join(re.findall(r"--controller-set \S+=\w+", blocked.out))
    assert run(f"{plan} {remedy}").code == run(f"{plan} --controllers-of kafka").code == 0
    (tmp_path / "store").write_bytes(b"\x30\x82\x01\x00")  # PKCS12
    assert run(plan).code == 0
    (tmp_path / "file").write_text(settings)
    (tmp_path / "store").write_bytes(b"\xfe\xed\xfe\xed")  # JKS
    assert run(plan).code == 0
    (tmp_path / "store").write_bytes(b"\xce\xce\xce\xce")
    assert run(plan).code == 10


def test_plan_names_the_brokers_chroot_if_the_tree_has_no_cluster(run, tmp_path):
    (tmp_path / "dump").write_text(
        "".join(f"{line}\n" for line in dump_lines(Dump(tree(None, "/cluster/id"))))
    )
    (tmp_path / "file").write_text("log.dirs=/data\nzookeeper.connect=zk:2181/kafka\n")

    assert (
        "--zookeeper zk:2181/kafka" in run("migrate plan --dump dump --to 4.4 --server-properties file").out
    )


def test_convert_can_be_repeated_after_an_old_broker_took_producer_ids(run, convert, zookeeper, tmp_path):
    run(f"{convert} 1.json 2.json")
    manifest = (tmp_path / "move" / "manifest.json").read_bytes()
    block = b'{"version":1,"broker":1,"block_start":"6000","block_end":"6999"}'
    trio.run(store, zookeeper, SetData("/latest_producer_id_block", block))

    assert run(f"{convert} 1.json 2.json --controller-set num.partitions=7").code == 0

    assert "num.partitions=7" in (tmp_path / "move" / "controller-100.properties").read_text()
    assert (tmp_path / "move" / "manifest.json").read_bytes() == manifest
    trio.run(store, zookeeper, SetData(CONFIG, config({"retention.ms": "5"}).encode()))
    assert "Another conversion" in run(f"{convert} 1.json 2.json").err


@pytest.mark.slow
def test_revert_refuses_a_backup_that_is_older_than_a_running_or_stopped_controller(
    run, convert, zookeeper, controller
):
    address = f"127.0.0.1:{controller.getsockname()[1]}"
    there, file = f"--bootstrap {address} --timeout 120", "move/controller-100.properties"
    revert = (
        f"migrate offline revert --zookeeper {zookeeper} --manifest move/manifest.json --dry-run --backup"
    )
    run(f"{convert} 1.json 2.json --metadata-dir here")
    run(f"storage restore move/metadata.backup {file}")
    controller.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # the port stays the test's

    def set_quota(rate):
        assert run(f"quotas alter --user a --add-config producer_byte_rate={rate} {there}").code == 0

    with subprocess.Popen([*QUORATE, "controller", "start", file], stderr=subprocess.DEVNULL) as process:
        try:
            for rate in (1, 2):
                set_quota(rate)
                assert run(f"snapshot save rate-{rate} {there}").code == 0
            set_quota(1)
            running = run(f"{revert} rate-2")
            assert run(f"{revert} rate-1").code == 0  # later records, and the same metadata
        finally:
            process.kill()
    stopped = run(f"{revert} rate-2")

    assert (running.code, stopped.code, run(f"{revert} rate-1").code) == (1, 1, 0)
    assert all(words in running.err for words in ("older than the controllers", address, "quotas"))
    assert "here/controller-100" in stopped.err
