"""Without a guest: a case tells its old state from its new one, and notices a success that was lost."""

import pytest

from tests.machine.commands import jobs
from tests.machine.commands.cases import State
from tests.machine.commands.kafka_cases import TakeOver
from tests.machine.commands.migration_cases import Prepare
from tests.machine.commands.quorate_cases import RecoverController


@pytest.mark.slow
@pytest.mark.parametrize("kind", [RecoverController, TakeOver, Prepare])
def test_the_old_state_is_wrong_once_the_command_has_exited(case, old_files):
    assert case.judge(old_files, ()) is State.OLD

    with pytest.raises(AssertionError, match="had reported its success"):
        case.judge(old_files, [jobs.EXITED])
