"""The text for a created topic."""

from quorate.cli.commands.topics.change import created_text
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import CreatableTopicResult


def test_created_text_shows_partitions_and_replicas() -> None:
    result = CreatableTopicResult(name="t", num_partitions=1, replication_factor=3)

    assert created_text(result, "Created") == "Created topic t: 1 partition, 3 replicas each."


def test_created_text_omits_details_without_describe_configs_permission() -> None:
    result = CreatableTopicResult(
        name="t",
        num_partitions=-1,
        replication_factor=-1,
        topic_config_error_code=ErrorCode.topic_authorization_failed,
    )

    assert created_text(result, "Could create") == (
        "Could create topic t; its details require DESCRIBE_CONFIGS on the topic."
    )
