"""The manual still has the commands that the guest runs. These tests need no guest."""

import pytest

from tests.machine.units.cluster import DEPLOY, Deployment, Upgrade
from tests.machine.units.pages import Change, Manual
from tests.machine.units.take_over import TakeOver


@pytest.mark.parametrize("steps", [Deployment, Upgrade, TakeOver])
def test_each_change_of_a_command_fits_its_page(steps):
    manual = Manual()

    steps(manual)

    assert manual.deviations()


def test_a_changed_command_and_an_omitted_block_are_deviations():
    manual, omitted = Manual(), f"{DEPLOY}: The block that begins with `umask 077` is not run."
    assert omitted in manual.deviations(DEPLOY)

    commands = manual.commands(DEPLOY, "openssl req -x509", Change("rsa:2048", "rsa:4096", "Longer keys."))

    assert "rsa:4096" in commands
    assert f"{DEPLOY}: Longer keys." in manual.deviations(DEPLOY)
    assert omitted not in manual.deviations(DEPLOY)


def test_a_change_that_the_page_has_outgrown_fails():
    with pytest.raises(AssertionError, match="no longer has"):
        Manual().commands(DEPLOY, "openssl req -x509", Change("rsa:512", "rsa:4096", "Longer keys."))
