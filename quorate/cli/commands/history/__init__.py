"""`quorate history`: lists the changes in the metadata log, and compares an earlier state with a later one."""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("show", "Lists changes, with their times and previous values.", "history.show:show"),
        Entry("diff", "Compares an earlier state with the cluster, or with a backup.", "history.diff:diff"),
        Entry(
            "restore",
            "Brings back earlier ACLs, configs and quotas.",
            "history.restore:restore",
        ),
    ),
    help="List, compare and undo changes of the metadata.",
    add_completion=False,
)
