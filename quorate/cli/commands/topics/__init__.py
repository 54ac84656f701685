"""`quorate topics`: list, create, describe, alter, delete; the options are those of kafka-topics."""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("list", "Lists all topics, or the given ones.", "topics.list:list_topics"),
        Entry(
            "create",
            "Creates one or more topics.",
            "topics.change:create_topics",
        ),
        Entry("describe", "Describes all topics, or the given ones.", "topics.describe:describe_topics"),
        Entry("sizes", "Lists the largest topics or partitions.", "topics.sizes:topic_sizes"),
        Entry("alter", "Adds partitions, or changes the replication factor.", "topics.change:alter_topics"),
        Entry("delete", "Deletes topics and their data.", "topics.change:delete_topics"),
    ),
    help="List, create, describe, alter and delete topics.",
    add_completion=False,
)
