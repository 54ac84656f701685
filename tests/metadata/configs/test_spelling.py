"""Suggestions for unknown names."""

import pytest

from quorate.metadata.configs.spelling import closest

KNOWN = ("retention.ms", "local.retention.ms", "ssl.keystore.location", "min.insync.replicas", "topics")


@pytest.mark.parametrize(
    ("name", "suggested"),
    [
        ("retention.msx", "retention.ms"),
        ("retention_ms", "retention.ms"),
        ("RetentionMs", "retention.ms"),
        ("min.insync.replica", "min.insync.replicas"),
        ("topic", "topics"),
        # Different keys, despite similar letters:
        ("log.retention.ms", None),
        ("ssl.truststore.location", None),
        ("max.insync.replicas", None),
        ("", None),
    ],
)
def test_closest_suggests_a_name_only_for_a_misspelling(name: str, suggested: str | None) -> None:
    assert closest(name, KNOWN) == suggested
