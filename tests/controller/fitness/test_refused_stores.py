"""A controller that has refused its changed keystore or truststore is named by health, and must not stop."""

import pytest

from quorate.network.certificate_reports import MAX_REFUSAL_CHARACTERS, CertificateReport
from tests.controller.fitness.test_change_of_ca import HEALTH, NO, YES, stop
from tests.controller.fitness.tls_quorum import OLD_CA, OLD_KEY, running
from tests.rigs.pki import issue
from tests.server.test_node_certificates import EXPIRED, NEW, OLD, check, controller, write_config


@pytest.mark.slow
async def test_health_warns_and_only_that_controller_may_not_stop(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        leader, refusing, other = await quorum.settled()
        await quorum.reload([refusing], key=issue("node", OLD_CA, days=(-5, -1)).keystore())
        await quorum.settled()

        output = await quorum.expect(HEALTH, 0, f"Controller {refusing} has refused its changed keystore")
        assert "expired" in output
        await quorum.expect(stop(refusing), NO, "refused a changed keystore")
        await quorum.expect(stop(refusing, "--ignore-certificates"), YES)
        await quorum.expect(stop(leader), YES)
        await quorum.expect(stop(other), YES)
        await quorum.expect(f"quorum move-leader {refusing} --dry-run", 0)

        quorum.write_stores(refusing, key=OLD_KEY)
        await quorum.expect(stop(refusing, "--wait"), YES)
        assert "has refused" not in await quorum.expect(HEALTH, 0)


@pytest.fixture
def keystore(tmp_path):
    file = tmp_path / "node.pem"
    file.write_text(OLD.keystore())
    return file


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
        ({"super.users": "User:CN=other"}, False),
        ({"advertised.listeners": "CONTROLLER://other:9093"}, False),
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
