"""Every command declares whether it destroys something, and those that do have a dry run."""

import pytest

from tools.pages.commands import commands


def named(text):
    """Expands `topics list|create; dev` into commands."""
    found = []
    for entry in text.split(";"):
        *group, verbs = entry.split()
        found += [" ".join((*group, verb)) for verb in verbs.split("|")]
    return found


DESTROYS = named("""
    topics alter|delete; brokers drain|unregister; partitions elect-leaders; configs alter; acls remove; quotas alter;
    users alter|delete; tokens expire; features upgrade|downgrade|disable; snapshot rotate; storage recover|restore;
    quorum remove-controller|replace-controller|unregister-controller; migrate run|finalize|rollback;
    migrate offline convert|prepare|repair|revert; partitions reassign execute|cancel; partitions rebalance|recover;
    guardrails set|remove; profiles delete; history restore
""")
DESTROYS_NOTHING = {
    "it only reads": """
        profiles list|describe;
        storage info|inspect|random-uuid|version-mapping|feature-dependencies; topics list|describe|sizes;
        quorum status|check-recovery|describe|watch; brokers list|describe; partitions reassign generate|list;
        configs describe; acls list|check; quotas list|describe; users list|describe; tokens describe;
        features describe;
        log dump|tail|verify|diff|export; snapshot verify; image ls|cat|tree; migrate plan|status|verify;
        migrate offline inspect|verify; zookeeper ls|get; cluster id|health|ok-to-stop; docs; guardrails list;
        history show|diff
    """,
    "it only adds": """
        storage format|import-kraft|export-kraft; quorum check-controller|add-controller; topics create; acls add;
        users create; tokens create|renew; snapshot save; lab export; migrate offline undelete;
        zookeeper import|dump|load; profiles create; cluster report
    """,
    "it runs a server or a program": """
        demo|dev|lab|console; controller start; broker start; kafka up; migrate rehearse|demo; zookeeper start|lock|demo
    """,
    "it keeps every record, at most in another place or form": """
        storage join|set-aside|downgrade|forget-successor|take-over|hand-back
    """,
    "it only moves leadership among in-sync replicas": "brokers demote|wait; quorum move-leader",
    "it removes only a move's throttle": "partitions reassign verify",
}


def test_every_command_declares_whether_it_destroys():
    declared = [*DESTROYS, *named(";".join(DESTROYS_NOTHING.values()))]
    assert sorted(declared) == sorted(commands()), (
        "add it to this file; if it destroys, use cli/terminal/impact.py"
    )


@pytest.mark.parametrize("words", DESTROYS)
def test_a_command_that_destroys_has_a_dry_run(words):
    assert any("--dry-run" in parameter.opts for parameter in commands()[words].params)
