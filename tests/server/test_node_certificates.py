"""A node's certificates: every way of giving them, what the log and the metrics say, and the task that renews them."""

import ssl
from functools import partial

import pytest
import structlog.testing
import trio

from quorate.broker.config import BrokerConfig
from quorate.broker.main import run_broker
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.ensemble.main import running_server
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import ConfigRecord
from quorate.network.certificate_reports import MAX_REFUSAL_CHARACTERS, CertificateReport
from quorate.network.security.tls_contexts import TlsContexts
from quorate.server.config.settings import RawSettings
from quorate.server.metrics.certificate_metrics import certificate_samples
from quorate.server.node_certificates import NodeCertificates
from quorate.zookeeper.client.session import connected
from quorate.zookeeper_mode.broker import load_certificates
from quorate.zookeeper_mode.node import run_zookeeper_node, zookeeper_node
from tests.broker.running_nodes import formatted
from tests.e2e.scraping import running, scrape
from tests.metadata.records.building import image_of
from tests.rigs.pki import DAY, NOW, SERVER, authority, issue, presented_by

CA = authority("ca")
OLD, NEW, EXPIRED = issue("node", CA), issue("node", CA, days=(-1, 200)), issue("node", CA, days=(-5, -1))
PROVIDERS = {
    "config.providers": "dir,file",
    "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
}
CONTROLLER = {
    "process.roles": "controller",
    "node.id": "1",
    "metadata.log.dir": "/var/lib/quorate",
    "listeners": "CONTROLLER://127.0.0.1:9093",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
}
TLS = {
    "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL",
    "ssl.keystore.type": "PEM",
    "ssl.truststore.type": "PEM",
    "ssl.truststore.certificates": CA.pem,
    "ssl.client.auth": "required",
}


@pytest.fixture
def keystore(tmp_path):
    file = tmp_path / "node.pem"
    file.write_text(OLD.keystore())
    return file


def write_config(directory, settings):
    file = directory / "node.properties"
    lines = (f"{key}={value}".replace("\n", "\\n") for key, value in (CONTROLLER | TLS | settings).items())
    file.write_text("\n".join(lines))
    return file


def controller(directory, settings, environ=None):
    return NodeCertificates(ControllerConfig.load(write_config(directory, settings), environ or {})[0])


def check(certificates, at=NOW, *more):
    """The warnings and errors of one round."""
    with structlog.testing.capture_logs() as logs:
        certificates.check(at, *more)
    return [line for line in logs if line["log_level"] != "info"]


def presented(certificates, listener="CONTROLLER"):
    return presented_by(certificates.by_listener[listener].server())


def mount(secret, version, files):
    """As the kubelet updates a secret: a new directory, and one link swapped."""
    (secret / version).mkdir(parents=True)
    for name, text in files.items():
        (secret / version / name).write_text(text)
        if not (secret / name).is_symlink():
            (secret / name).symlink_to(f"..data/{name}")
    (secret / "..next").symlink_to(version)
    (secret / "..next").rename(secret / "..data")


def secret_of(issued, password):
    return {
        "tls.pem": issued.keystore(),
        "tls.crt": issued.pem,
        "tls.key": issued.key(password),
        "key.properties": f"password={password}",
    }


FROM_PROVIDERS = {
    "ssl.keystore.certificate.chain": "${dir:SECRET:tls.crt}",
    "ssl.keystore.key": "${dir:SECRET:tls.key}",
    "ssl.key.password": "${file:SECRET/key.properties:password}",
}


def from_secret(secret, settings, prefix=""):
    return PROVIDERS | {prefix + key: value.replace("SECRET", str(secret)) for key, value in settings.items()}


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["", "listener.name.controller."])
@pytest.mark.parametrize(
    "settings", [{"ssl.keystore.location": "SECRET/tls.pem"}, FROM_PROVIDERS], ids=["file", "providers"]
)
def test_a_mounted_secret_is_renewed(tmp_path, settings, prefix):
    secret = tmp_path / "secret"
    mount(secret, "1", secret_of(OLD, "barley"))
    certificates = controller(tmp_path, from_secret(secret, settings, prefix))
    assert check(certificates) == []

    mount(secret, "2", secret_of(EXPIRED, "second"))
    assert ["expired" in line["why"] for line in check(certificates)] == [True]
    assert presented(certificates) == OLD.pem

    mount(secret, "3", secret_of(NEW, "third"))
    assert check(certificates) == []
    assert presented(certificates) == NEW.pem


@pytest.mark.parametrize(
    ("files", "why"),
    [
        ({"tls.crt": NEW.pem}, "does not belong"),
        ({"tls.crt": "", "tls.key": ""}, "empty"),
        ({"key.properties": ""}, "no key"),
    ],
)
def test_a_renewal_of_only_the_key_or_the_certificate_is_rejected(tmp_path, files, why):
    secret = tmp_path / "secret"
    mount(secret, "1", secret_of(OLD, "barley"))
    certificates = controller(tmp_path, from_secret(secret, FROM_PROVIDERS))

    mount(secret, "2", secret_of(OLD, "barley") | files)

    (line,) = check(certificates)
    assert why in line["why"]
    assert "barley" not in line["why"]
    assert presented(certificates) == OLD.pem


def test_an_edit_of_the_nodes_file_needs_a_restart(tmp_path):
    def inline(issued):
        return {"ssl.keystore.key": issued.key(), "ssl.keystore.certificate.chain": issued.pem}

    certificates = controller(tmp_path, inline(OLD), {"QUORATE_NODE_ID": "2"})
    assert check(certificates) == []

    write_config(tmp_path, inline(NEW))

    (line,) = check(certificates)
    assert "need a restart" in line["event"]
    assert line["keys"] == ["ssl.keystore.certificate.chain", "ssl.keystore.key"]
    assert "BEGIN" not in str(line)
    assert check(certificates) == []


def test_a_changed_provider_value_outside_the_stores_needs_a_restart(tmp_path, keystore):
    (tmp_path / "token").write_text("barley")
    settings = {
        "ssl.keystore.location": keystore,
        "delegation.token.secret.key": f"${{dir:{tmp_path}:token}}",
    }
    certificates = controller(tmp_path, PROVIDERS | settings)
    assert check(certificates) == []

    (tmp_path / "token").write_text("second")

    assert [line["keys"] for line in check(certificates)] == [["delegation.token.secret.key"]]


def reported_refusal(certificates):
    check(certificates)
    return CertificateReport.from_document(certificates.report.document()).listeners["CONTROLLER"].refusal


@pytest.mark.parametrize("repair", [OLD, NEW], ids=["former", "new"])
@pytest.mark.parametrize("mistake", [EXPIRED.keystore(), NEW.pem, None], ids=["expired", "no key", "missing"])
def test_a_refusal_is_reported_until_the_files_fit(tmp_path, keystore, mistake, repair):
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})
    assert reported_refusal(certificates) is None

    keystore.unlink()
    if mistake is not None:
        keystore.write_text(mistake)
    assert 0 < len(reported_refusal(certificates)) <= MAX_REFUSAL_CHARACTERS

    keystore.write_text(repair.keystore())
    assert reported_refusal(certificates) is None


@pytest.mark.parametrize(
    ("edit", "is_reported"),
    [
        ({"ssl.key.password": "new"}, False),
        ({"listener.name.controller.ssl.keystore.location": "/etc/other.pem"}, False),
        ({"listener.name.other.ssl.keystore.location": "/etc/other.pem"}, True),
        ({"ssl.enabled.protocols": "TLSv1.3"}, True),
        ({"super.users": "User:CN=other"}, True),
        ({"advertised.listeners": "CONTROLLER://other:9093"}, True),
        ({"quorate.log.level": "debug"}, True),
    ],
)
def test_a_refusal_is_not_reported_if_the_restart_brings_other_settings_for_the_files(
    tmp_path, keystore, edit, is_reported
):
    settings = {"ssl.keystore.location": keystore}
    certificates = controller(tmp_path, settings)
    keystore.write_text("unreadable with the present settings")
    assert reported_refusal(certificates)

    write_config(tmp_path, settings | edit)

    assert bool(reported_refusal(certificates)) == is_reported


@pytest.mark.parametrize(
    ("days", "is_reported"), [((-1, 100), False), ((-5, -1), True)], ids=["valid", "expired"]
)
def test_a_new_advertised_host_excuses_only_a_certificate_that_has_no_other_fault(
    tmp_path, keystore, days, is_reported
):
    settings = {"ssl.keystore.location": keystore}
    certificates = controller(tmp_path, settings)
    keystore.write_text(issue("node", CA, days=days, host="127.0.0.2").keystore())
    assert reported_refusal(certificates)

    write_config(tmp_path, settings | {"advertised.listeners": "CONTROLLER://127.0.0.2:9093"})

    assert bool(reported_refusal(certificates)) == is_reported


def test_a_dynamic_config_is_reported_as_having_no_effect(tmp_path, keystore):
    key = "listener.name.controller.ssl.keystore.location"

    def image(broker, value):
        return image_of([ConfigRecord(resource_type=BROKER, resource_name=broker, name=key, value=value)])

    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})
    assert check(certificates, NOW, image("1", str(keystore)), [1]) == []
    assert check(certificates, NOW, image("2", "/other.pem"), [1]) == []

    (line,) = check(certificates, NOW, image("1", "/other.pem"), [1])
    assert ("restart" in line["event"], line["keys"]) == (True, [key])
    assert check(certificates, NOW, image("1", "/other.pem"), [1]) == []


@pytest.mark.parametrize(
    ("issued", "why"),
    [
        (EXPIRED, "expired"),
        (issue("node", CA, days=(1, 100)), "not valid before"),
        (issue("node", CA, purposes=[SERVER]), "lacks clientAuth"),
        (issue("node", CA, host="127.0.0.2"), "advertised host"),
        (issue("node", authority("other")), "does not trust"),
    ],
)
def test_a_faulty_certificate_is_used_at_start_with_a_warning(tmp_path, keystore, issued, why):
    keystore.write_text(issued.keystore())
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})

    assert why in check(certificates)[0]["why"]
    assert presented(certificates) == issued.pem
    assert check(certificates) == []


def test_a_renewal_with_another_principal_is_rejected_under_an_authorizer(tmp_path, keystore):
    settings = {
        "ssl.keystore.location": keystore,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
    }
    certificates = controller(tmp_path, settings)
    assert check(certificates) == []

    keystore.write_text(issue("renamed", CA).keystore())

    assert "User:renamed" in check(certificates)[0]["why"]


def test_expiry_is_logged_once_a_day_from_two_weeks_before(tmp_path, keystore):
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})

    def levels(day):
        return [(line["log_level"], line["store"]) for line in check(certificates, NOW + day * DAY)]

    assert [levels(day) for day in (0, 85.9)] == [[], []]
    assert [levels(day) for day in (86.1, 86.9, 87.1)] == [
        [("warning", "keystore")],
        [],
        [("warning", "keystore")],
    ]
    assert [levels(day) for day in (100.1, 100.2)] == [[("error", "keystore")], []]


def test_a_certificate_for_one_day_is_logged_as_expiring_only_in_its_last_six_hours(tmp_path, keystore):
    keystore.write_text(issue("node", CA, days=(-0.25, 0.75)).keystore())
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})

    logs = [check(certificates, NOW + day * DAY) for day in (0.49, 0.51, 0.7)]

    assert [[line["log_level"] for line in lines] for lines in logs] == [[], ["warning"], []]


def test_the_metrics_show_the_certificate_in_use_and_a_rejected_renewal(tmp_path, keystore):
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})

    def after(issued):
        keystore.write_text(issued.keystore())
        check(certificates)
        return [sample.value for sample in certificate_samples(certificates)]

    assert after(EXPIRED) == [*(NOW + day * DAY for day in (100, 1000, 86, 986)), 1]
    assert after(NEW) == [*(NOW + day * DAY for day in (200, 1000, 186, 986)), 0]


def test_an_unexpected_error_is_logged_once_and_does_not_end_the_node(tmp_path, keystore, monkeypatch):
    certificates = controller(tmp_path, {"ssl.keystore.location": keystore})
    keystore.write_text(NEW.keystore())
    with monkeypatch.context() as patch:
        patch.setattr(TlsContexts, "renew", lambda *_: 1 / 0)
        assert [line["log_level"] for line in check(certificates) + check(certificates)] == ["error"]

    check(certificates)
    assert presented(certificates) == NEW.pem


# ---- ZooKeeper mode


def zookeeper_broker(keystore, **more):
    settings = TLS | {
        "broker.id": "1",
        "zookeeper.connect": "127.0.0.1:2181",
        "listeners": "INT://127.0.0.1:0,EXT://127.0.0.1:0",
        "listener.security.protocol.map": "INT:SSL,EXT:SSL",
        "inter.broker.listener.name": "INT",
        "ssl.keystore.location": str(keystore),
    }
    return zookeeper_node(RawSettings.of(settings | more))[0]


def test_only_the_listener_between_brokers_needs_client_auth(keystore):
    certificates = load_certificates(zookeeper_broker(keystore).broker)
    server_only = issue("node", CA, purposes=[SERVER])
    keystore.write_text(server_only.keystore())

    assert [line["listener"] for line in check(certificates)] == ["INT"]
    assert (presented(certificates, "INT"), presented(certificates, "EXT")) == (OLD.pem, server_only.pem)


def zookeeper_tls(directory, keystore):
    """The context of a ZooKeeper server with mutual TLS, and a broker's settings for it."""
    (directory / "ca.pem").write_text(CA.pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keystore)
    context.load_verify_locations(cadata=CA.pem)
    context.verify_mode = ssl.CERT_REQUIRED
    return context, {
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.ssl.keystore.location": str(keystore),
        "zookeeper.ssl.truststore.location": str(directory / "ca.pem"),
    }


async def test_zookeeper_is_reached_with_the_old_certificate_after_a_rejected_renewal(tmp_path, keystore):
    context, settings = zookeeper_tls(tmp_path, keystore)
    async with running_server(tmp_path / "zk", tls=context) as server:
        config = zookeeper_broker(keystore, **settings, **{"zookeeper.connect": str(server.address)}).broker
        certificates = load_certificates(config)
        keystore.write_text(EXPIRED.keystore())
        assert "zookeeper" in [line["listener"] for line in check(certificates)]

        async with connected(config.zookeeper, certificates.zookeeper) as session:
            assert await session.exists("/") is not None


def test_missing_files_for_zookeeper_are_a_warning(tmp_path, keystore):
    _, settings = zookeeper_tls(tmp_path, keystore)
    (tmp_path / "ca.pem").unlink()

    with structlog.testing.capture_logs() as logs:
        certificates = load_certificates(zookeeper_broker(keystore, **settings).broker)

    assert certificates.zookeeper is None
    assert "ca.pem" in logs[0]["why"]


# ---- running nodes


async def until_expiry_is(metrics, listener, days):
    name = "quorate_certificate_expiration_timestamp_seconds"
    with trio.fail_after(60):
        while (await scrape(metrics))(name, listener=listener, store="keystore") != NOW + days * DAY:  # noqa: ASYNC110
            await trio.sleep(0.1)


@pytest.mark.slow
async def test_running_controllers_and_brokers_renew_their_certificates(tmp_path, keystore):
    place, tls = formatted(tmp_path), TLS | {"ssl.keystore.location": str(keystore)}
    of_controller = ControllerConfig.of({**place.controller().static, **tls})
    of_broker = BrokerConfig.of({**place.broker().static, **tls})
    async with running(run_controller, of_controller) as first, running(run_broker, of_broker) as second:
        await until_expiry_is(first.metrics, "CONTROLLER", 100)
        keystore.write_text(NEW.keystore())

        await until_expiry_is(first.metrics, "CONTROLLER", 200)
        await until_expiry_is(second.metrics, "CONTROLLER", 200)
        await until_expiry_is(second.metrics, "PLAINTEXT", 200)


@pytest.mark.slow
async def test_a_running_broker_in_zookeeper_mode_renews_its_certificates(tmp_path, keystore):
    context, settings = zookeeper_tls(tmp_path, keystore)
    async with running_server(tmp_path / "zk", tls=context) as server, trio.open_nursery() as nursery:
        settings |= {
            "zookeeper.connect": f"{server.address}/kafka",
            "quorate.metrics.listener": "127.0.0.1:0",
        }
        stop = trio.Event()
        broker = await nursery.start(
            partial(run_zookeeper_node, zookeeper_broker(keystore, **settings), stop=stop)
        )
        keystore.write_text(NEW.keystore())

        for listener in ("INT", "EXT", "zookeeper"):
            await until_expiry_is(broker.metrics, listener, 200)
        stop.set()
