"""A rollback is rejected beforehand if an earlier release acknowledged metadata that does not fit into a znode."""

import pytest

from quorate.controller.handlers import migration_guard
from quorate.controller.migration.states import DriverState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.migration import ROLL_BACK
from quorate.zookeeper import embedded
from quorate.zookeeper.znodes import JUTE_MAXBUFFER
from tests.controller.migration.steering import copied, rejected, steer
from tests.extremes.large_requests import DELETE, LONG, new_acls, new_users, plugin_configs
from tests.extremes.scenarios import acl, credential

TOO_LARGE = {
    "/config/brokers/<default>": plugin_configs(40),
    "/kafka-acl/Topic/a": new_acls(*(acl("a", f"User:{number}{LONG}") for number in range(40))),
    "/config/users/a": new_users(credential("a", 900_000)),
}


def write_as_an_earlier_release(migration, request):
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(migration_guard, "is_dual_written", lambda image, request: False)
        migration.quorum.call(request)


@pytest.mark.parametrize("options", [{}, {"forced": True}, {"validate_only": True}])
@pytest.mark.parametrize("restarted", [False, True])
@pytest.mark.parametrize("path", TOO_LARGE)
async def test_rollback_is_rejected_with_the_path_of_an_oversized_znode(
    path, restarted, options, autojump_clock
):
    migration = await copied()
    write_as_an_earlier_release(migration, TOO_LARGE[path])
    if restarted:
        migration.replace_driver()

    rejection = await rejected(migration, ROLL_BACK, **options)

    assert rejection.code is ErrorCode.invalid_request
    assert f"znode {path} " in rejection.message


async def test_rollback_is_accepted_once_the_oversized_znode_has_shrunk(autojump_clock):
    migration = await copied()
    write_as_an_earlier_release(migration, plugin_configs(40))
    await rejected(migration, ROLL_BACK)
    migration.quorum.call(plugin_configs(10, DELETE))

    await steer(migration, ROLL_BACK)

    migration.replace_driver()
    await migration.until(DriverState.ROLLED_BACK)
    assert migration.driver.status.verified["equal"]


async def test_rollback_is_accepted_if_zookeeper_has_stored_the_large_znode(autojump_clock, monkeypatch):
    """The ensemble has a larger jute.maxbuffer than the controllers' configuration says."""
    monkeypatch.setattr(embedded, "JUTE_MAXBUFFER", 2 * JUTE_MAXBUFFER)
    migration = await copied()
    write_as_an_earlier_release(migration, plugin_configs(40))
    migration.replace_driver()
    await migration.until_in_sync()
    assert len(migration.znodes()["/config/brokers/<default>"].data) > JUTE_MAXBUFFER

    status = await steer(migration, ROLL_BACK)

    assert status["log"]["order"] == "ROLL_BACK"


async def test_rollback_is_accepted_if_the_configured_jute_maxbuffer_is_large_enough(autojump_clock):
    migration = await copied(settings={"jute_maxbuffer": 2 * JUTE_MAXBUFFER})
    migration.quorum.call(plugin_configs(40))

    status = await steer(migration, ROLL_BACK)

    assert status["log"]["order"] == "ROLL_BACK"
