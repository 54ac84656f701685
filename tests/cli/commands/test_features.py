"""A rejected feature upgrade suggests how to remove the node that blocks it."""

import pytest

from quorate.cli.commands.features import _remedy


@pytest.mark.parametrize(
    ("message", "last_command"),
    [
        ("Controller 2 only supports versions 21-30", "`quorate quorum unregister-controller --id 2`"),
        ("Controller 2 has not registered, and may not", "`quorate quorum remove-controller 2`"),
        ("Broker 7 does not support this feature.", "`quorate brokers unregister --id 7`"),
    ],
)
def test_a_blocked_upgrade_suggests_removing_the_blocking_node(message, last_command):
    assert _remedy(f"Invalid update version 33 for feature metadata.version. {message}").endswith(
        last_command
    )


def test_a_level_that_the_active_controller_lacks_suggests_no_removal():
    assert _remedy("Local controller 1 only supports versions 21-33") is None
