"""From Apache Kafka's controllers to Quorate's and back, by the commands of docs/mixed-quorum.md."""

import pathlib

import pytest

from tests.e2e.mixed.cluster import Cell
from tests.e2e.mixed.combined import CombinedCluster, CombinedSteps
from tests.e2e.mixed.journey import journey_in

pytestmark = pytest.mark.e2e

CELLS = {
    "4.4": Cell(brokers=2),
    "4.1": Cell(brokers=2, version="4.1.1"),
    "3.9": Cell(brokers=2, version="3.9.2"),
    "4.4-sasl-ssl": Cell(brokers=2, is_secured=True),
    "4.4-static": Cell(brokers=2, is_static=True),
}


@pytest.mark.full
async def test_one_voter_is_replaced_leads_and_is_rolled_back_without_losing_a_write(
    tmp_path: pathlib.Path,
) -> None:
    async with journey_in(tmp_path, Cell(fetch_timeout_ms=4_000)) as journey:
        await journey.attach_standby()
        await journey.replace_one()
        await journey.move_there_and_back()
        await journey.detach_standby()
        await journey.roll_back()


@pytest.mark.full
@pytest.mark.parametrize("cell", CELLS.values(), ids=CELLS)
async def test_all_voters_are_replaced_and_rolled_back_while_brokers_carry_messages(
    tmp_path: pathlib.Path, cell: Cell
) -> None:
    async with journey_in(tmp_path, cell) as journey:
        await journey.attach_standby()
        await journey.replace_one()
        await journey.detach_standby()
        await journey.replace_all()
        await journey.roll_back()


@pytest.mark.full
@pytest.mark.parametrize("has_auto_join", [False, True], ids=["by-command", "auto-join"])
async def test_three_nodes_in_combined_mode_give_up_their_votes_and_get_them_back(
    tmp_path: pathlib.Path, has_auto_join: bool
) -> None:
    async with journey_in(tmp_path, Cell(has_auto_join=has_auto_join), CombinedCluster) as journey:
        steps = CombinedSteps(journey)
        await steps.prepare()
        await steps.swap()
        await steps.restart_controllers()
        await steps.roll_back()
