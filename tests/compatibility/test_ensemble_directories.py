"""Today's code reads the members' directories and backups that earlier releases have written (`record_ensemble.py`)."""

import json
import pathlib

import pytest
from kazoo.protocol import serialization as kazoo

from quorate.disks.metadata_logs.member_log import read_state
from quorate.zookeeper.znodes import CONTAINER, MAX_TTL_MS, ErrorCode
from tests.compatibility.record_ensemble import KEYS, PARTS, SEQUENTIAL, SESSION_TIMEOUT_MS
from tests.compatibility.releases import archive, since
from tests.ensemble.cluster import members
from tests.ensemble.storage.artefacts import LOGIN, of_clients, picture
from tests.rigs.archives import unpack
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create, digest


@pytest.mark.sampled(2)
@pytest.mark.parametrize("release", since("0.2.0"))
@pytest.mark.parametrize(("name", "ids"), [("standalone", [1]), ("three", [1, 2, 3])])
async def test_released_directories_open_whole(
    tmp_path: pathlib.Path, release: str, name: str, ids: list[int]
) -> None:
    unpack(archive("ensemble", release), tmp_path)
    served = json.loads((tmp_path / name / "served.json").read_text())
    async with members(tmp_path / name) as ensemble:
        await ensemble.start_all({**KEYS, **(ensemble.lines(ids) if name == "three" else {})}, *ids)
        for one in ensemble.running.values():
            await until(lambda one=one: f"{PARTS[1]}/ttl" in one.member.state.tree.nodes)
            nodes = one.member.state.tree.nodes
            assert of_clients(picture(one.member.state)) == of_clients(served["tree"])
            lifetimes = [nodes[f"{top}/{kind}"].lifetime for top in PARTS for kind in ("container", "ttl")]
            assert (lifetimes, one.replayed > 0) == ([CONTAINER, MAX_TTL_MS] * 2, True)

        for top, (session, password) in served["sessions"].items():
            owner = await ensemble.client(
                ids[-1], session=session, password=bytes.fromhex(password), timeout_ms=SESSION_TIMEOUT_MS
            )
            assert owner.session == session
            created = await owner.call(create(f"{top}/queue/item-", SEQUENTIAL))
            assert created.read().text() == f"{top}/queue/item-0000000003"
            assert created.zxid > max(stat[1] for _, stat, _ in served["tree"].values())
            secret = kazoo.GetData(f"{top}/secret", None)
            assert (await owner.call(secret)).error == ErrorCode.NO_AUTH
            await owner.do(digest(LOGIN[1]), secret, kazoo.CloseInstance)
            assert f"{top}/lock" not in ensemble.running[ids[-1]].member.state.tree.nodes


@pytest.mark.sampled(1)
@pytest.mark.parametrize("release", since("0.3.0"))
def test_a_released_backup_has_the_tree_that_was_served(tmp_path: pathlib.Path, release: str) -> None:
    unpack(archive("ensemble", release), tmp_path)
    served = json.loads((tmp_path / "three" / "served.json").read_text())

    state = read_state(tmp_path / "three" / "tree.backup")

    assert of_clients(picture(state)) == of_clients(served["tree"])
