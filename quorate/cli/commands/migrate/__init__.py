"""Lists the subcommands of `quorate migrate`, which migrate a cluster from ZooKeeper to KRaft, or roll it back."""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("plan", "Shows what a migration would do, and what blocks it.", "migrate.plan:plan"),
        Entry("rehearse", "Rehearses migration and rollback on a copy.", "migrate.rehearse:rehearse"),
        Entry("run", "Starts the migration and waits for dual-write mode.", "migrate.steps:run"),
        Entry("status", "Shows the migration's state and the next step.", "migrate.steps:status"),
        Entry("verify", "Compares the metadata in ZooKeeper and in the log.", "migrate.verify:verify"),
        Entry(
            "finalize",
            "Finalizes the migration. Rollback is impossible afterwards.",
            "migrate.steps:finalize",
        ),
        Entry("rollback", "Rolls the cluster back to ZooKeeper.", "migrate.steps:rollback"),
        Entry(
            "offline",
            "Migrates a stopped Apache Kafka cluster off ZooKeeper.",
            "migrate.offline:app",
        ),
        Entry(
            "demo",
            "Migrates a demo cluster under load, and rolls one back.",
            "migration:demo",
            package="demos",
        ),
    ),
    help="Migrate a cluster from ZooKeeper, verify it, or roll back.",
    add_completion=False,
)
