"""The commands for ACLs, configs and quotas tell a change from a repetition on a plain KRaft cluster."""

import pytest

from tests.e2e.conftest import needs
from tests.e2e.kafka.kraft import kraft_cluster
from tests.rigs.commands import call_main
from tests.rigs.repeated_writes import (
    BROKER_WRITES,
    CONTROLLER_WRITES,
    SECRET_WRITE,
    changes_at,
    check_changes_once,
)
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize("through", ["broker", pytest.param("controller", marks=pytest.mark.full)])
def test_a_write_changes_its_item_once(through, tmp_path):
    needs("java")
    with kraft_cluster(tmp_path, "4.4.0", logins=True) as kraft:
        servers = kraft.bootstrap if through == "broker" else kraft.bootstrap_controllers
        options = ("--bootstrap", servers, "--timeout", "60", *kraft.login("admin"))
        changes = changes_at(options)
        call_main("topics", "create", "orders", "--replication-factor", "1", *options).checked()
        describe = ("configs", "describe", "--topic", "orders", *options)
        wait_until(lambda: call_main(*describe).code == 0, lambda: "the topic", within_s=60)

        for line in CONTROLLER_WRITES:
            check_changes_once(changes, line)
        if through == "broker":
            for line in BROKER_WRITES:
                check_changes_once(changes, line)
            for line in (SECRET_WRITE, SECRET_WRITE.replace("plugin", "listener.name.other.ssl.key")):
                check_changes_once(changes, line, repeated=None)
        else:
            assert changes(SECRET_WRITE) == changes(BROKER_WRITES[-1]) == [None]
