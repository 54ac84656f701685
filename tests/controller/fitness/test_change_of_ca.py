"""What health, `ok-to-stop` and `move-leader` say while the certificates of a running quorum change."""

import pytest

from quorate.controller.fitness import reconnection
from quorate.controller.mixed import peer_settings
from quorate.network.certificate_reports import CertificateReport
from quorate.network.security import former_certificates
from tests.controller.fitness.tls_quorum import (
    BOTH,
    BROKER,
    NEW_CA,
    NEW_KEY,
    OLD_CA,
    VOTERS,
    running,
    soon,
)
from tests.rigs.pki import DAY, issue

pytestmark = pytest.mark.slow

HEALTH = "cluster health"
YES, CANNOT_TELL, NO = 0, 1, 10


def stop(id, options=""):
    return f"cluster ok-to-stop --controller {id} {options}"


@pytest.mark.parametrize("protocol", ["SSL", pytest.param("SASL_SSL", marks=pytest.mark.full)])
async def test_a_broker_that_lacks_the_new_ca_survives_a_crash_and_blocks_the_controllers_stops(
    tmp_path, monkeypatch, protocol
):
    async with running(tmp_path, monkeypatch, protocol=protocol, broker_trust=OLD_CA.pem) as quorum:
        await quorum.reload(VOTERS, key=NEW_KEY)
        crashed, *_ = await quorum.settled()
        await quorum.expect(HEALTH, 0, "quorate quorum move-leader")
        await quorum.expect(stop(crashed), YES)

        quorum.tasks[crashed].kill()
        await quorum.settled()
        await quorum.restart(crashed)
        leader, *followers = await quorum.settled()
        (holder,) = {*followers} - {crashed}
        assert not quorum.was_fenced

        await quorum.expect(HEALTH, NO, f"restart broker {BROKER} first")
        await quorum.expect(stop(leader), NO, "needs the former certificate")
        await quorum.expect(stop(holder), NO, "needs the former certificate")
        await quorum.expect(stop(holder, "--ignore-certificates"), YES)
        await quorum.expect(stop(crashed), YES)
        await quorum.expect(f"cluster ok-to-stop --broker {BROKER}", YES)

        monkeypatch.setattr(
            former_certificates.Offers, "choose", lambda self, *_: self.current
        )  # time passes
        await quorum.restart(BROKER, trust=BOTH)
        await quorum.settled()
        assert " CA " not in await quorum.expect(HEALTH, 0)


@pytest.mark.full
async def test_restarted_followers_with_a_new_ca_need_a_trial_before_the_leader_stops(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        leader, first, second = await quorum.settled()
        await quorum.restart(first, key=NEW_KEY)
        await quorum.expect(stop(leader, "--wait"), YES)

        await quorum.restart(second, key=NEW_KEY)
        await quorum.expect(stop(leader, "--wait"), CANNOT_TELL, f"move-leader {first} --wait")
        await quorum.settled()
        await quorum.expect(HEALTH, NO, f"is trusted by broker {BROKER}")

        await quorum.expect(f"quorum move-leader {first} --wait", 0)
        await quorum.expect(stop(leader, "--wait"), YES)
        await quorum.settled()
        assert " CA " not in await quorum.expect(HEALTH, 0)
        await soon(lambda: quorum.watches[first].mixed.tried_cas)
        assert not quorum.was_fenced


async def test_a_dropped_ca_closes_no_connection_and_keeps_the_leadership_from_those_voters(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        await quorum.reload(VOTERS, key=NEW_KEY)
        leader, first, second = await quorum.settled()
        await quorum.reload([leader, first], trust=NEW_CA.pem)
        await quorum.settled()
        await quorum.expect(HEALTH, NO, f"lacks the CA of broker {BROKER}")
        await quorum.expect(f"quorum move-leader {first} --dry-run", 1, "--ignore-certificates")
        await quorum.expect(f"quorum move-leader {first} --dry-run --ignore-certificates", 0)
        await quorum.expect(f"quorum move-leader {second} --dry-run", 0)
        await quorum.expect(stop(leader), YES)

        await quorum.reload([second], trust=NEW_CA.pem)
        await quorum.settled()
        await quorum.expect(stop(leader, "--wait"), NO, "new connections would fail")
        await quorum.expect(stop(leader, "--ignore-certificates"), YES)
        await quorum.expect(stop(first), YES)
        assert not quorum.was_fenced

        epoch = quorum.watches[leader].node.leader.epoch
        assert await quorum.tasks[leader].stop(30) == 0
        epochs = [quorum.watches[id].node.leader.epoch for id in (first, second)]
        assert max(epochs) > epoch, "SIGTERM hands over all the same"


async def test_a_follower_that_refuses_the_leaders_new_connections_fails_health_until_it_is_repaired(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        leader, follower, _ = await quorum.settled()
        await quorum.restart(follower, key=issue("node", OLD_CA, host="127.0.0.2").keystore())
        await soon(quorum.watches[leader].mixed.peers.refusals)
        # The command would end with the same TLS error if it tried that follower first.
        await quorum.expect(HEALTH, NO, f"cannot open a new connection to controller {follower}", at=leader)

        await quorum.reload([follower], key=issue("node", OLD_CA).keystore())
        await soon(lambda: not quorum.watches[leader].mixed.peers.refusals())
        await quorum.settled()
        await quorum.expect(HEALTH, 0)


@pytest.mark.full
async def test_a_brokers_certificate_warns_before_its_expiry_and_blocks_a_failover_after_it(
    tmp_path, monkeypatch
):
    key = issue("node", OLD_CA, days=(-8, 2)).keystore()
    async with running(tmp_path, monkeypatch, broker_key=key) as quorum:
        leader, follower, _ = await quorum.settled()
        await quorum.expect(HEALTH, 0, f"certificate of broker {BROKER} expires soon")

        judge = reconnection.findings
        monkeypatch.setattr(
            reconnection, "findings", lambda evidence, now_s: judge(evidence, now_s + 3 * DAY)
        )
        await quorum.expect(HEALTH, NO, f"certificate of broker {BROKER} has expired")
        await quorum.expect(stop(leader), NO, "--ignore-certificates")
        await quorum.expect(f"quorum move-leader {follower} --wait --ignore-certificates", 0)


async def test_the_leader_asks_a_voter_only_after_a_reload_and_says_which_voter_reports_nothing(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        leader, first, second = await quorum.settled()
        asked, ask = [], peer_settings.ask_controller

        async def note_and_ask(config, endpoint, key, *args, **options):
            asked.append((config.node_id, key.id))
            return await ask(config, endpoint, key, *args, **options)

        await quorum.expect(stop(leader), YES)
        monkeypatch.setattr(peer_settings, "ask_controller", note_and_ask)
        for _ in range(2):
            await quorum.reload([first], key=issue("node", OLD_CA).keystore())
            await quorum.settled()
        assert " CA " not in await quorum.expect(HEALTH, 0)
        assert asked == [(leader, first)] * 2

        # Like a voter of 0.10.0, which sends neither a digest nor a report.
        monkeypatch.setattr("quorate.network.certificate_reports.MAX_REPORT_BYTES", 0)
        await quorum.reload([first, second], key=NEW_KEY)
        await quorum.settled()
        assert quorum.watches[leader].mixed.peers.answers[first].certificates == CertificateReport()
        await quorum.expect(HEALTH, 0, f"Controller {first} does not report its certificates")
        await quorum.expect(stop(leader), YES, "were not compared")
        await quorum.expect(f"quorum move-leader {first} --dry-run", 0, "were not compared")
