"""Lists the subcommands of `quorate storage`, which format and inspect metadata directories as kafka-storage does.

Beyond Kafka's tool: recovery without a majority, restore from a backup, import from and export to Apache Kafka's
controllers.
"""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry(
            "format",
            "Formats a metadata directory for its first start.",
            "storage.format:format_storage",
        ),
        Entry("info", "Shows a directory's identity and contents.", "storage.info:storage_info"),
        Entry("take-over", "Takes over from a stopped Kafka controller.", "storage.swap:take_over_storage"),
        Entry("hand-back", "Hands a stopped voter back to Apache Kafka.", "storage.swap:hand_back_storage"),
        Entry(
            "import-kraft",
            "Imports an Apache Kafka metadata directory.",
            "storage.kraft:import_kraft_storage",
        ),
        Entry(
            "export-kraft",
            "Exports a metadata directory for Apache Kafka.",
            "storage.kraft:export_kraft_storage",
        ),
        Entry(
            "inspect", "Writes the inventory of a stopped Kafka broker.", "storage.inspect:inspect_storage"
        ),
        Entry(
            "recover",
            "Recovers a cluster or ensemble without a majority.",
            "storage.recovery:recover_storage",
        ),
        Entry(
            "restore",
            "Restores a controller or a member from a backup.",
            "storage.recovery:restore_storage",
        ),
        Entry("join", "Prepares a controller to join a recovered quorum.", "storage.old_logs:join_storage"),
        Entry(
            "set-aside", "Moves a stopped node's metadata log aside.", "storage.old_logs:set_aside_storage"
        ),
        Entry(
            "forget-successor",
            "Lets a replaced controller or member serve again.",
            "storage.old_logs:forget_successor",
        ),
        Entry(
            "downgrade",
            "Checks a node before a rollback.",
            "storage.downgrade:downgrade_storage",
        ),
        Entry("random-uuid", "Generates a random UUID.", "storage.ids:random_id"),
        Entry(
            "version-mapping",
            "Shows the default feature levels of a release.",
            "storage.versions:version_mapping",
        ),
        Entry(
            "feature-dependencies",
            "Shows what a feature level requires.",
            "storage.versions:feature_dependencies",
        ),
    ),
    help="Format, inspect, recover and restore metadata directories.",
    add_completion=False,
)
