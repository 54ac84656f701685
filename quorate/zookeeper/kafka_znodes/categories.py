"""Maps the path of a Kafka znode to its category in migration reports, such as topics or ACLs."""

from typing import Final

from quorate.metadata.findings import Category
from quorate.zookeeper.kafka_znodes import paths


def category_of(path: str) -> Category:
    for prefix, category in _CATEGORIES:
        if path == prefix or path.startswith(f"{prefix}/"):
            return Category.PARTITIONS if category is Category.TOPICS and path.count("/") > 3 else category
    return Category.CLUSTER


_CATEGORIES: Final = (
    (paths.TOPICS, Category.TOPICS),
    (paths.DELETE_TOPICS, Category.TOPICS),
    (paths.BROKER_IDS, Category.BROKERS),
    (paths.TOPIC_CONFIGS, Category.TOPIC_CONFIGS),
    (paths.BROKER_CONFIGS, Category.BROKER_CONFIGS),
    (paths.USERS, Category.QUOTAS),
    (paths.CLIENTS, Category.QUOTAS),
    (paths.IPS, Category.QUOTAS),
    (paths.PRODUCER_IDS, Category.PRODUCER_IDS),
    (paths.LITERAL_ACLS, Category.ACLS),
    ("/kafka-acl-extended", Category.ACLS),
    ("/delegation_token", Category.TOKENS),
)
