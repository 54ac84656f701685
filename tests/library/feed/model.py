"""A reader that keeps plain dicts, and changes them only as the updates say."""

import attrs

PARTS = ("topics", "partitions", "brokers", "configs", "acls", "quotas")
NEW_VIEWS = ("start", "compacted", "restored", "other_cluster")
WITHIN_S = 120


class Model:
    """`apply` fails on a gap or a repetition that the update does not announce."""

    def __init__(self):
        self.parts = {part: {} for part in PARTS}
        self.updates = []

    @property
    def reasons(self):
        return [update.reason for update in self.updates]

    def apply(self, update):
        if self.updates and update.reason == "change":
            assert update.offset > self.updates[-1].offset
        assert update.from_scratch is (not self.updates and update.reason != "resume")
        has_changes = any(getattr(update, part) for part in PARTS)
        if update.reason not in NEW_VIEWS:
            assert has_changes is (update.reason == "change")
        for part, entries in self.parts.items():
            _apply_changes(getattr(update, part), entries)
            assert entries == dict(getattr(update.view, part))
            assert len(entries) == len(getattr(update.view, part))
        self.updates.append(update)
        return update

    def read_until(self, feed, condition):
        """Applies updates until the condition holds, and returns the last one."""
        while not (self.updates and condition()):
            update = feed.poll(WITHIN_S)
            assert update is not None, f"no update after {self.updates[-1:]}"
            self.apply(update)
        return self.updates[-1]

    def read_topic(self, feed, name):
        return self.read_until(feed, lambda: name in self.parts["topics"])


def _apply_changes(changes, entries):
    for key, last in changes.deleted.items():
        assert entries.pop(key) == last
    for key, value in changes.created.items():
        assert key not in entries
        entries[key] = value
    for key, (before, after) in changes.changed.items():
        assert entries[key] == before
        assert before != after
        entries[key] = after


def as_described(model):
    """Returns the model in the form of `described`."""
    parts = model.parts
    return {
        "topics": {name: topic.id for name, topic in parts["topics"].items()},
        "partitions": {
            key: (state.leader, state.leader_epoch, list(state.replicas), list(state.isr))
            for key, state in parts["partitions"].items()
        },
        "brokers": {
            key: (*broker.listeners.values(), broker.fenced) for key, broker in parts["brokers"].items()
        },
        "configs": {key: dict(values) for key, values in parts["configs"].items() if key[0] == "TOPIC"},
        "acls": sorted(attrs.astuple(acl) for acl in parts["acls"].values()),
        "quotas": {key: dict(values) for key, values in parts["quotas"].items()},
    }


def described(ask):
    """Returns the metadata as Kafka's Describe requests report it. `ask` runs a command, and returns its JSON."""
    topics = ask("topics describe")["topics"]
    acl_fields = (
        "resource_type",
        "resource_name",
        "pattern_type",
        "principal",
        "host",
        "operation",
        "permission",
    )
    return {
        "topics": {topic["name"]: topic["id"] for topic in topics},
        "partitions": {
            (topic["name"], row["partition"]): (
                row["leader"],
                row["leader_epoch"],
                row["replicas"],
                row["isr"],
            )
            for topic in topics
            for row in topic["partitions"]
        },
        "brokers": {
            row["id"]: (f"{row['host']}:{row['port']}", row["fenced"])
            for row in ask("brokers list")["brokers"]
        },
        "configs": {("TOPIC", topic["name"]): topic["configs"] for topic in topics if topic["configs"]},
        "acls": sorted(tuple(row[field] for field in acl_fields) for row in ask("acls list")["acls"]),
        "quotas": {
            tuple((part["type"], part["name"]) for part in row["entity"]): row["quotas"]
            for row in ask("quotas list")["quotas"]
        },
    }
