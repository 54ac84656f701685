"""The migration as processes: the demo as an operator runs it, and one on a real ZooKeeper."""

import html.parser
import pathlib
import re

import pytest

from quorate.cli.demos import migration_parts as parts
from quorate.cli.demos.failover_parts import KEY, TOPIC
from quorate.metadata.protocol import migration
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.paths import topic_config
from tests.e2e.conftest import WITHIN_S, full
from tests.e2e.zookeeper.real_zookeeper import on_a_real_zookeeper
from tests.rigs.commands import quorate_async

pytestmark = [pytest.mark.e2e, pytest.mark.usefixtures("in_the_clear"), pytest.mark.slow]


class _Titles(html.parser.HTMLParser):
    """Collects the headings of a page, and checks that every element is closed."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.titles: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag not in ("meta", "!doctype"):
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        if self.open and self.open[-1] in ("h2", "h3"):
            self.titles.append(data)


@pytest.mark.parametrize(
    "options", [["--members", "3"], pytest.param([], marks=pytest.mark.full)], ids=" ".join
)
async def test_the_migration_demo_migrates_rolls_back_and_writes_its_page(
    tmp_path: pathlib.Path, options: list[str]
) -> None:
    page = tmp_path / "story.html"

    said = (await quorate_async("migrate", "demo", "--page", page, *options)).checked().out

    assert "Migration and rollback succeeded" in said
    found = _Titles()
    found.feed(page.read_text())
    assert not found.open
    assert found.titles[0] == "From ZooKeeper to the quorum"
    steps = {"5. Kill the active controller", "6. Expire a ZooKeeper session", "9. Finalize", "5. Roll back"}
    assert steps <= set(found.titles)
    assert [title for title in found.titles if f"\n{title}\n" not in said and title.upper() not in said] == []
    notice, _, story = said.partition("\n\n")
    assert "they need the offline migration" in " ".join(notice.split())
    assert re.findall(r"[A-Z]+_[A-Z]+|\w+Record|driver|quorate migrate", story.partition("Report:")[0]) == []


if full():  # it takes minutes

    async def test_a_migration_and_its_rollback_succeed_on_a_real_zookeeper(tmp_path: pathlib.Path) -> None:
        async with on_a_real_zookeeper(tmp_path) as deployment:
            await parts.create_metadata(deployment)
            async with parts.writing(deployment) as client:
                await client.more_changes()
                await parts.start_quorum(deployment)
                assert deployment.controllers is not None
                bootstrap = deployment.controllers.files.bootstrap_controllers
                for node in deployment.brokers.brokers:
                    values = parts.zookeeper_mode(deployment, node.files, controllers=bootstrap)
                    await parts.restart(deployment, node, values)
                await deployment.until("WAIT_FOR_ORDER", within_s=WITHIN_S)
                await deployment.steer(migration.RUN)
                await deployment.until("DUAL_WRITE", within_s=WITHIN_S)
                await client.more_changes()
                async with client.paused():  # a write during the comparison would make the sides differ
                    assert (await deployment.compare_metadata()).is_equal
                holder = await deployment.controller_znode()
                assert holder is not None
                assert holder[0] >= parts.FIRST_CONTROLLER
                await deployment.steer(migration.ROLL_BACK)
                await deployment.until("ROLLED_BACK", within_s=WITHIN_S)
                await deployment.controllers.stop()
                await client.more_changes()
            holder = await deployment.controller_znode()
            assert holder is not None
            assert holder[0] in parts.BROKERS
            stored = decode_config((await deployment.tree())[topic_config(TOPIC)].data)
            assert stored[KEY] == client.acknowledged[-1].value
