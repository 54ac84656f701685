"""Settings in ZooKeeper that brokers ignore: they are reported, not copied, and preserved."""

import json
from collections.abc import Mapping

import attrs
import pytest

from quorate.controller.migration.checks import Facts
from quorate.controller.migration.verify import Phase, VerifyOptions, verify
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.records import AnyDataRecord, ClientQuotaRecord, QuotaEntity, UserScramCredentialRecord
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.writer import writes
from quorate.zookeeper.znodes import Tree, Znode
from tests.zookeeper.kafka_znodes.applying import applied_writes
from tests.zookeeper.kafka_znodes.edges import found, of, read_with
from tests.zookeeper.kafka_znodes.images import OPTIONS, image_of
from tests.zookeeper.kafka_znodes.trees import Content, healthy_and

USER = "/config/users/u"
PAIR = "/config/users/u/clients/c"


def _config(**settings: str) -> str:
    return json.dumps({"version": 1, "config": settings})


def _tree(more: Content) -> dict[str, Znode]:
    return healthy_and({"/config/changes": None, **more})


def _settings(tree: Tree, path: str) -> Mapping[str, str]:
    settings: Mapping[str, str] = json.loads(tree[path].data or b"{}")["config"]
    return settings


@pytest.mark.parametrize(
    ("path", "key", "value", "quota"),
    [
        (USER, "producer_byte_rate", "10", 10.0),
        (USER, "producer_byte_rate", "-5", -5.0),
        (USER, "producer_byte_rate", "10.5", None),
        (USER, "consumer_byte_rate", "1e6", None),
        (USER, "consumer_byte_rate", " 10", None),
        (USER, "consumer_byte_rate", str(2**63), None),
        (USER, "request_percentage", "10.5", 10.5),
        (USER, "request_percentage", " 1e1 ", 10.0),
        (USER, "producer_bite_rate", "10", None),
        (USER, "producer_bite_rate", "ten", None),
        (USER, "connection_creation_rate", "10", None),
        (PAIR, "consumer_byte_rate", "10.0", None),
        ("/config/clients/c", "controller_mutation_rate", "0.5", 0.5),
        ("/config/ips/1.2.3.4", "connection_creation_rate", "-1", -1.0),
        ("/config/ips/1.2.3.4", "connection_creation_rate", str(2**31), None),
        ("/config/ips/1.2.3.4", "producer_byte_rate", "10", None),
    ],
)
def test_quota_is_copied_only_if_kafkas_brokers_apply_it(
    path: str, key: str, value: str, quota: float | None
) -> None:
    """Java's Long.parseLong, Integer.parseInt, Double.parseDouble; and either way nothing is written to ZooKeeper."""
    tree = _tree({path: _config(**{key: value})})
    reading = read(tree, ReadOptions())

    assert [one.value for one in reading.records() if isinstance(one, ClientQuotaRecord)] == (
        [] if quota is None else [quota]
    )
    assert [code for _, code, _ in found(reading)] in (
        [[]] if quota is not None else [["unheeded-quota"], ["unknown-quota"]]
    )
    assert list(reconcile(tree, image_of(tree), OPTIONS)) == []
    result = verify(tree, image_of(tree), VerifyOptions(facts=Facts(brokers_registered=False)))
    assert result.is_equal
    assert [one.expected for one in result.expected] == ([] if quota is not None else ["kept"])


def _later(before: MetadataImage, *records: AnyDataRecord) -> MetadataImage:
    delta = MetadataDelta(before)
    delta.replay_all(records)
    return delta.apply(Provenance(offset=1, epoch=1, append_time_ms=0))


def _quota(value: float, *, remove: bool = False, client: str | None = None) -> ClientQuotaRecord:
    parts = [QuotaEntity(entity_type="user", entity_name="u")]
    if client is not None:
        parts.insert(0, QuotaEntity(entity_type="client-id", entity_name=client))
    return ClientQuotaRecord(entity=tuple(parts), key="consumer_byte_rate", value=value, remove=remove)


def test_writes_preserve_ignored_settings() -> None:
    """Quotas of the user and its clients are set and removed; then a credential is added."""
    tree = _tree({USER: _config(producer_byte_rate="10.5"), PAIR: _config(misspelt="1")})
    options = attrs.evolve(OPTIONS, kept=read(tree, ReadOptions()).kept)
    credential = UserScramCredentialRecord(
        name="u", mechanism=1, salt=b"s", stored_key=b"k", server_key=b"k", iterations=4096
    )
    image = image_of(tree)
    for records in (
        [_quota(7)],
        [_quota(8, client="c"), _quota(9, client="d")],
        [_quota(0, remove=True)],
        [_quota(0, remove=True, client="d"), _quota(0, remove=True, client="c")],
        [credential],
    ):
        after = _later(image, *records)
        tree = applied_writes(tree, writes(image, after, options))
        image = after

        assert _settings(tree, USER)["producer_byte_rate"] == "10.5"
        assert _settings(tree, PAIR)["misspelt"] == "1"
        assert list(reconcile(tree, image, OPTIONS)) == []

    assert set(_settings(tree, USER)) == {"producer_byte_rate", "SCRAM-SHA-256"}


def test_reconcile_removes_applied_settings_and_keeps_ignored_ones() -> None:
    tree = _tree(
        {
            USER: _config(producer_byte_rate="10.5", consumer_byte_rate="7"),
            PAIR: _config(consumer_byte_rate="7"),
            "/config/users/v": _config(consumer_byte_rate="7"),
        }
    )
    empty = image_of(_tree({}))

    after = applied_writes(tree, reconcile(tree, empty, OPTIONS))

    assert _settings(after, USER) == {"producer_byte_rate": "10.5"}
    assert PAIR not in after
    assert "/config/users/v" not in after
    assert list(reconcile(after, empty, OPTIONS)) == []


def test_kafkas_spelling_wins_among_duplicate_user_znodes() -> None:
    first, second = "/config/users/a%20b", "/config/users/a b"
    tree = _tree(
        {
            first: _config(consumer_byte_rate="1"),
            second: _config(consumer_byte_rate="2"),
            f"{second}/clients/c": _config(consumer_byte_rate="3"),
        }
    )
    reading = read(tree, ReadOptions())

    assert [one.value for one in reading.records() if isinstance(one, ClientQuotaRecord)] == [1.0]
    assert found(reading) == [("warning", "second-znode", second)]
    assert list(reconcile(tree, image_of(tree), OPTIONS)) == []
    assert verify(tree, image_of(tree), VerifyOptions(facts=Facts(brokers_registered=False))).is_equal

    image = image_of(tree)
    gone = _later(
        image,
        ClientQuotaRecord(
            entity=(QuotaEntity(entity_type="user", entity_name="a b"),),
            key="consumer_byte_rate",
            value=0.0,
            remove=True,
        ),
    )
    after = applied_writes(tree, writes(image, gone, attrs.evolve(OPTIONS, kept=reading.kept)))

    assert _settings(after, first) == {}
    assert _settings(after, second) == {"consumer_byte_rate": "2"}
    assert list(reconcile(after, gone, OPTIONS)) == []
    options = VerifyOptions(phase=Phase.DUAL_WRITE, facts=Facts(brokers_registered=False))
    assert verify(after, gone, options).is_equal


def test_only_znode_of_a_user_is_read_in_any_spelling() -> None:
    """As in Kafka's own copy; the log's image has it under the name that Kafka writes."""
    tree = _tree({"/config/users/a b": _config(consumer_byte_rate="2")})

    assert found(read_with({"/config/users/a b": _config(consumer_byte_rate="2")})) == []
    assert len(of(read(tree, ReadOptions()), ClientQuotaRecord)) == 1
    after = applied_writes(tree, reconcile(tree, image_of(tree), OPTIONS))
    assert _settings(after, "/config/users/a%20b") == {"consumer_byte_rate": "2"}
    assert "/config/users/a b" not in after
