"""A short fault run, and the failover that disconnects only the clients of the dead member."""

import contextlib

import pytest

from quorate.testing import ensemble
from tests.e2e.ensemble_faults.history import CHECKS, violations
from tests.e2e.ensemble_faults.run import Plan, under_faults
from tests.rigs.sizes import size
from tests.testing.kazoo_client import WITHIN_S, client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_WRITES = 25


def test_one_fault_of_each_kind_breaks_no_promise(tmp_path):
    result = under_faults(tmp_path, Plan(seed=1, seconds=0, pause_s=0.2, longest_fault_s=2), print)

    assert violations(result.history) == {name: [] for name in CHECKS}
    assert {"kill", "pause", "cut"} <= set(result.faults)


def test_killing_the_leading_member_disconnects_no_client_of_another(tmp_path):
    """Each client has writes in flight at the kill. All are applied, once and in order."""
    kills, timeout_s = size(3, full=20), size(30, full=10)
    with ensemble(config={"maxSessionTimeout": 30_000}, directory=tmp_path) as running:
        for kill in range(kills):
            leader = running.leader()
            with contextlib.ExitStack() as stack:
                others = [running.address(one) for one in running.members if one != leader]
                clients = [stack.enter_context(client_of(one, timeout_s)) for one in others * 2]
                paths = [client.create(f"/{kill}-", ephemeral=True, sequence=True) for client, _ in clients]

                def write(clients=clients, paths=paths):
                    pairs = list(zip(clients, paths, strict=True))
                    return [
                        [client.set_async(path, b"") for (client, _), path in pairs] for _ in range(_WRITES)
                    ]

                rounds = write()
                running.kill(leader)
                rounds += write()

                for version, results in enumerate(rounds, 1):
                    assert [one.get(timeout=WITHIN_S).version for one in results] == [version] * len(clients)
                running.start(leader)
                assert [states.qsize() for _, states in clients] == [0] * len(clients)
    print(f"{kills} kills of the leading member; 0 of {kills * len(clients)} clients were disconnected")  # noqa: T201
