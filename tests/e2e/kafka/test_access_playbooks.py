"""Playbooks and password changes on Kafka's controllers. tests/cli/commands/test_mistakes.py has Quorate's."""

import pytest

from tests.e2e.conftest import needs
from tests.e2e.kafka.kraft import kraft_cluster
from tests.rigs.access_playbooks import check_playbooks
from tests.rigs.commands import call_main

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]


def test_playbooks_can_be_repeated_and_a_misspelt_user_is_refused(tmp_path):
    needs("java")
    needs("mvn")
    with kraft_cluster(tmp_path, "4.4.0", logins=True) as kraft:
        common = ("--timeout", "120", *kraft.login())
        check_playbooks(("--bootstrap", kraft.bootstrap, *common))

        for servers in (kraft.bootstrap, kraft.bootstrap_controllers):
            alter = ("users", "alter", "--password", "fresh", "--bootstrap", servers, *common)
            assert "do not exist: 'alic'" in call_main(*alter, "--user", "alic").checked(1).err
            assert "could not check" not in call_main(*alter, "--user", "alice").checked().err
