"""The image is built with buildah, and its entry point runs with the variables of both Compose files.

It needs root. TESTS_IMAGE names a folder in which build-image.sh has run already.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest
import trio

import quorate
from quorate.cli.container.kafka_variables import kafka_variables, key_of
from quorate.local.kafka_distribution import from_maven
from quorate.network.addresses import Address
from quorate.server.config.files import read_properties
from tests import ROOT
from tests.deploy.containers import WITHIN_S, Containers, compose_services
from tests.e2e.conftest import needs, skip
from tests.e2e.scraping import ask
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.waiting import until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

CLUSTER_ID = "7n8XvgPdowKSvhuEh8JPiA"
CONTROLLERS = ("controller-1", "controller-2", "controller-3")
BROKERS = ("broker-1", "broker-2", "broker-3")
CONFIG = "/etc/quorate/controller.toml"
CREATE_ZNODE = """
from kazoo.client import KazooClient
client = KazooClient("zk-2:2181")
client.start(120)
client.create("/greeting", b"hello")
"""


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    for program in ("buildah", "mmdebstrap", "micromamba", "docker-compose", "nsenter"):
        needs(program)
    if os.geteuid() != 0:
        skip("building and running the image needs root")
    with pytest.MonkeyPatch.context() as patch:
        if "TESTS_IMAGE" not in os.environ:  # the variable also passes the image into the test's namespace
            patch.setenv("TESTS_IMAGE", str(tmp_path_factory.mktemp("image")))
            subprocess.run(
                ["sh", ROOT / "tests/deploy/build-image.sh", os.environ["TESTS_IMAGE"]], check=True
            )
        yield Path(os.environ["TESTS_IMAGE"])


@pytest.fixture
def class_path() -> str:
    for program in ("java", "mvn", "kcat", "docker-compose"):
        needs(program)
    return from_maven(
        compose_services("kafka.yaml", CLUSTER_ID=CLUSTER_ID)["broker-1"]["image"].split(":")[1]
    )


def wait_until(site: Containers, condition: Callable[[], bool]) -> None:
    async def holds() -> bool:
        site.check_alive()
        try:
            return condition()
        except OSError:
            return False

    trio.run(lambda: until(holds, lambda: f"see the logs in {site.folder}", within_s=WITHIN_S, every_s=1.0))


def start(site: Containers, names: Iterable[str], *command: str, probe: str = "/readyz") -> None:
    for name in names:
        site.start(name, *command)
    targets = [Address(site.addresses[name], 9464) for name in names]
    wait_until(site, lambda: all(ask(target, path=probe)[0] == 200 for target in targets))


def output(site: Containers, name: str, command: str, stdin: str = "") -> str:
    result = site.execute(name, *command.split(), stdin=stdin)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def directory_id(site: Containers, name: str) -> str:
    return read_properties(site.folder / name / "controller/meta.properties")["directory.id"].value


def test_actionlint_accepts_the_workflow() -> None:
    needs("actionlint")
    subprocess.run(["actionlint", *ROOT.glob(".github/workflows/*.yml")], check=True)


@in_own_namespace
def test_the_kafka_file_serves_messages_and_survives_a_lost_volume(image, class_path, tmp_path) -> None:
    usual = compose_services("kafka.yaml", CLUSTER_ID=CLUSTER_ID)
    assert usual["controller-1"]["image"] == f"quorate:{quorate.__version__}"
    status = "quorate quorum status --bootstrap controller-1:9093 --timeout 120"
    with Containers(image, tmp_path, usual, class_path) as site:
        # A first start without BOOTSTRAP_QUORUM waits, and leaves nothing behind that would block the next one.
        start(site, CONTROLLERS, probe="/livez")
        assert site.execute("controller-1", *site.config["Healthcheck"]["Test"][1:]).returncode == 0
        wait_until(site, lambda: all("wait" in site.log(name) for name in CONTROLLERS))
        assert [site.stop(name) for name in CONTROLLERS] == [0, 0, 0]
        assert not list(tmp_path.rglob("meta.properties"))

        site.services = compose_services("kafka.yaml", CLUSTER_ID=CLUSTER_ID, BOOTSTRAP_QUORUM="true")
        start(site, CONTROLLERS)
        for name in BROKERS:
            site.start(name)
        metrics = Address(site.addresses["controller-1"], 9464)
        wait_until(site, lambda: 'quorate_metadata_brokers{state="active"} 3' in ask(metrics)[2])
        output(site, "controller-1", "quorate topics create orders --bootstrap broker-1:9092 --timeout 120")
        output(site, "broker-1", "kcat -b broker-1:9092 -m 60 -t orders -P", "hello\n")

        site.services = usual
        assert [site.stop(name) for name in CONTROLLERS] == [0, 0, 0]
        lost_id = directory_id(site, "controller-3")
        shutil.rmtree(tmp_path / "controller-3")
        start(site, CONTROLLERS)

        assert directory_id(site, "controller-3") != lost_id
        report = site.execute("controller-1", *status.split()).stdout
        assert CLUSTER_ID in report
        assert output(site, "broker-2", "kcat -b broker-2:9092 -m 60 -t orders -C -c 1") == "hello\n"
        assert CLUSTER_ID in output(site, "controller-3", f"quorate-container storage info {CONFIG}")

    by_kafka = read_properties(tmp_path / "broker-1-config/server.properties")
    assert set(map(key_of, kafka_variables(usual["broker-1"]["environment"]))) == by_kafka.keys()


@in_own_namespace
def test_a_static_kafka_voter_is_swapped_and_wiped_with_the_same_variables(
    image, class_path, tmp_path
) -> None:
    data, name = "/var/lib/kafka/data", "controller-3"
    usual = compose_services("kafka.yaml", CLUSTER_ID=CLUSTER_ID, BOOTSTRAP_QUORUM="true")
    services = {
        voter: {
            "image": usual["broker-1"]["image"],
            "environment": usual[voter]["environment"] | {"KAFKA_LOG_DIRS": data},
            "volumes": [{"source": voter, "target": data}],
        }
        for voter in CONTROLLERS
    }
    kafka, own_image = services[name], {"image": usual[name]["image"]}
    services["run"] = kafka | own_image | {"user": "1000:1000"}

    def run(command: str) -> str:
        subprocess.run(["chown", "-R", "1000:1000", tmp_path / name], check=True)  # here Kafka runs as root
        site.start("run", *command.split())
        assert site.wait("run") == 0, site.log("run")
        return site.log("run")

    def start_as(service: dict) -> None:
        services[name] = service
        site.start(name)

    healthy = "quorum watch --until-healthy --bootstrap controller-1:9093,controller-2:9093"
    with Containers(image, tmp_path, services, class_path) as site:
        for voter in CONTROLLERS:
            site.start(voter)
        wait_until(site, lambda: len(list(tmp_path.glob("*/*/quorum-state"))) == len(CONTROLLERS))
        run(healthy)
        for _ in range(2):
            advice = run(f"quorum check-controller {CONFIG}")
            take_over, hand_back = re.findall(r"^  quorate (storage .*)", advice, re.MULTILINE)
            site.stop(name)
            start_as(services["run"])
            assert (site.wait(name), "storage take-over" in site.log(name)) == (1, True)
            run(take_over)
            start_as(kafka)
            assert site.wait(name) == 1
            start_as(services["run"])
            run(healthy)
            assert site.stop(name) == 0
            run(hand_back)
            start_as(services["run"])
            assert (site.wait(name), "retired" in site.log(name)) == (1, True)
            start_as(kafka)
            run(healthy)

        site.stop(name)
        shutil.rmtree(tmp_path / name)
        services[name] = kafka | own_image
        for is_empty in (True, False):
            start(site, [name])
            assert ("rejoins the static quorum" in site.log(name)) == is_empty
            output(site, name, f"quorate {healthy}")
            assert site.stop(name) == 0


@in_own_namespace
def test_the_ensemble_file_serves_one_tree_across_a_restart(image, tmp_path) -> None:
    services = compose_services("ensemble.yaml")
    assert services["zk-1"]["image"] == f"quorate:{quorate.__version__}"
    services["zk-3"]["volumes"] = [{"source": name, "target": f"/{name}"} for name in ("data", "datalog")]
    with Containers(image, tmp_path, services) as site:
        start(site, services)
        output(site, "zk-1", "python", CREATE_ZNODE)
        assert [site.stop(name) for name in services] == [0, 0, 0]
        start(site, services)

        assert "hello" in output(site, "zk-1", "quorate zookeeper get /greeting --zookeeper zk-3:2181")
        assert (tmp_path / "datalog/meta.properties").exists()
        assert "ZOO_" not in site.log("zk-1")


def test_the_standard_library_has_bytecode(image) -> None:
    assert any(image.glob("rootfs/opt/python/lib/python3.*/asyncio/__pycache__/queues.*.pyc"))


@in_own_namespace
def test_a_mounted_configuration_is_formatted_by_hand_and_ignores_kafka_variables(image, tmp_path) -> None:
    service = compose_services("kafka.yaml", CLUSTER_ID=CLUSTER_ID)["controller-2"]
    service["volumes"].append({"source": "etc", "target": "/etc/quorate"})
    (tmp_path / "etc").mkdir()
    sample = (ROOT / "configs/single-node.toml").read_text()
    (tmp_path / "etc/controller.toml").write_text(re.sub(r".*quorate\.bootstrap.*", "", sample))
    with Containers(image, tmp_path, {"node": service}) as site:
        site.start("node")
        assert site.wait("node") == 1
        assert "storage format" in site.log("node")

        site.start("node", "storage", "format", CONFIG, "--standalone", "--cluster-id=AbcdefghijklmnopqrstuA")
        assert site.wait("node") == 0, site.log("node")
        start(site, ["node"])
        assert site.stop("node") == 0
