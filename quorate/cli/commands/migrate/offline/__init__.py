"""`quorate migrate offline`: the commands that migrate a stopped Apache Kafka cluster off ZooKeeper."""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("inspect", "Writes the inventory of a broker's disks.", "migrate.offline.inspect:inspect"),
        Entry(
            "convert",
            "Converts ZooKeeper's metadata for the new controllers.",
            "migrate.offline.convert:convert",
        ),
        Entry(
            "prepare",
            "Prepares a broker's disks and configuration for KRaft.",
            "migrate.offline.prepare:prepare",
        ),
        Entry("verify", "Compares the started cluster with the manifest.", "migrate.offline.verify:verify"),
        Entry(
            "undelete",
            "Restores segments deleted by retention after the migration.",
            "migrate.offline.undelete:undelete",
        ),
        Entry(
            "repair",
            "Repairs all brokers after one was started before `prepare`.",
            "migrate.offline.repair:repair",
        ),
        Entry(
            "revert",
            "Rolls a broker's disks, or the metadata, back to ZooKeeper.",
            "migrate.offline.revert:revert",
        ),
    ),
    help="Migrates a stopped Apache Kafka cluster off ZooKeeper.",
    add_completion=False,
)
