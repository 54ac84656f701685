"""A controller that has refused its changed keystore or truststore is named by health, and must not stop."""

import pytest

from tests.controller.fitness.tls_quorum import OLD_CA, OLD_KEY, running
from tests.rigs.pki import issue

HEALTH = "cluster health"
YES, NO = 0, 10


def stop(id, options=""):
    return f"cluster ok-to-stop --controller {id} {options}"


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
        assert await quorum.through_broker(stop(refusing)) == NO
        assert await quorum.through_broker(stop(other)) == YES
        await quorum.expect(stop(leader), YES)
        await quorum.expect(stop(other), YES)
        await quorum.expect(f"quorum move-leader {refusing} --dry-run", 0)

        quorum.write_stores(refusing, key=OLD_KEY)
        await quorum.expect(stop(refusing, "--wait"), YES)
        assert "has refused" not in await quorum.expect(HEALTH, 0)
