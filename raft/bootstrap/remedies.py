"""The steps that let a new cluster start after a mistake in its setup (pure).

A waiting controller cannot tell a new cluster from lost disks, so each of these follows `new_cluster_advice`.
"""

from typing import Final

SAME_RELEASE: Final = (
    "give them the same quorate.bootstrap.release.version (in a container, QUORATE_BOOTSTRAP_RELEASE_VERSION), "
    "which names the release of the oldest broker"
)
ALLOW_VOTERS: Final = (
    "add the controllers' principals, which their logs name, to super.users on all controllers, and restart them, "
    "because a new cluster has no ACLs. On a PLAINTEXT listener every client is User:ANONYMOUS, so use TLS or "
    "SASL there unless only trusted hosts can connect"
)


def new_cluster_advice(how_to_create: str) -> str:
    """Returns advice to create a quorum, after its precondition: a lost disk looks just like a new one."""
    return (
        "if the cluster has run before, start its voters on their data, or recover the quorum if that is lost "
        f"(docs/recovery.md). Only if the cluster has never run: {how_to_create}"
    )


def correct_and_restart(correction: str) -> str:
    return f"stop all controllers, {correction}, and start them again"


def format_again(correction: str, how: str = "") -> str:
    """Returns the steps for a mistake that `storage format` has stored. `how` qualifies the new format.

    The files must be deleted, because those that `storage set-aside` keeps forbid a new quorum.
    """
    again = f"again {how}" if how else "again"
    return (
        f"stop all controllers, {correction}, delete everything in their metadata directories, format them "
        f"{again}, and start them"
    )
