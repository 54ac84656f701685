"""An image as records, and its digest."""

import uuid

import pytest

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import digest, image_records
from quorate.metadata.records import (
    AnyRecord,
    ClientQuotaRecord,
    ConfigRecord,
    PartitionRecord,
    RegisterBrokerRecord,
)
from quorate.metadata.records.codec import MalformedRecord, encode_payload
from tests.metadata.image.sample_records import everything
from tests.metadata.records.building import B, broker, config, image_of, level, partition, topic


def label(record: AnyRecord) -> str:
    parts = [type(record).__name__.removesuffix("Record")]
    for name in ("name", "broker_id", "partition_id", "resource_name", "id"):
        value = getattr(record, name, None)
        if value is not None:
            parts.append(str(value.int if isinstance(value, uuid.UUID) else value))
    if isinstance(record, ClientQuotaRecord):
        parts.append(str(record.entity[0].entity_name))
    return " ".join(parts)


def test_image_records_are_in_kafkas_order_and_sorted_within_each_type() -> None:
    assert [label(r) for r in image_records(image_of(everything()))] == [
        "FeatureLevel metadata.version",
        "FeatureLevel a.feature",
        "FeatureLevel group.version",
        "ZkMigrationState",
        "RegisterBroker 2",
        "RegisterBroker 300",
        "RegisterController",
        "Topic a",
        "Topic b",
        "Partition 0",
        "Partition 1",
        "Config x a",
        "Config y a",
        "Config y ",
        "ClientQuota None",
        "ClientQuota a",
        "ClientQuota z",
        "ProducerIds -1",
        "AccessControlEntry 5 5",
        "AccessControlEntry 9 9",
        "UserScramCredential u",
        "DelegationToken",
    ]  # fmt: skip


def test_config_records_are_sorted_by_name() -> None:
    """The order in a map of texts differs from process to process."""
    names = [f"key.{i}" for i in range(20)]
    image = image_of([config(name, "v") for name in reversed(names)])
    assert [r.name for r in image_records(image) if isinstance(r, ConfigRecord)] == sorted(names)


def test_the_empty_image_has_no_records() -> None:
    assert list(image_records(MetadataImage.EMPTY)) == []


@pytest.mark.parametrize(
    ("metadata_version", "broker_version", "partition_version"), [(16, 2, 0), (21, 3, 1), (30, 4, 2)]
)
def test_record_versions_follow_the_images_metadata_version(
    metadata_version: int, broker_version: int, partition_version: int
) -> None:
    plain: list[AnyRecord] = [
        level(metadata_version),
        broker(log_dirs=()),
        topic(),
        partition(version=0, directories=()),
    ]
    written = list(image_records(image_of(plain)))
    assert [r.version for r in written if isinstance(r, RegisterBrokerRecord)] == [broker_version]
    partitions = [r for r in written if isinstance(r, PartitionRecord)]
    assert [r.version for r in partitions] == [partition_version]
    # Version 0 omits MIGRATING_DIRECTORY; later versions write it.
    assert [len(r.directories) for r in partitions] == [3 if partition_version else 0]
    assert image_of(written).same_metadata(image_of(plain))


def test_encoding_rejects_a_field_that_the_record_version_lacks() -> None:
    image = image_of([level(16), topic(), partition()])
    with pytest.raises(MalformedRecord, match="PartitionRecord version 0: this version has no directories"):
        encode_payload(list(image_records(image)))


def test_a_digest_works_for_fields_that_the_metadata_version_lacks() -> None:
    assert digest(image_of([level(16), topic(), partition(), broker()])) != digest(image_of([level(16)]))


@pytest.mark.parametrize("number", range(len(everything())))
def test_omitting_any_record_changes_the_digest(number: int) -> None:
    every = everything()
    if label(every[number]) == "Topic b":
        return  # its partitions could not be replayed without it
    without = every[:number] + every[number + 1 :]
    assert digest(image_of(without)) != digest(image_of(every))
    assert not image_of(without).same_metadata(image_of(every))


def test_the_digest_of_a_fixed_image_never_changes() -> None:
    """Releases compare digests, and old snapshots hold them. A new algorithm needs a new first byte."""
    assert digest(MetadataImage.EMPTY).hex() == "01" + "00" * 32
    assert digest(image_of(everything())).hex() == (
        "017899d0e9b64227136cdac1404df03bd4b6f7e9cc3b6c99d4d701101f60b2612f"
    )


def test_the_digest_is_independent_of_the_order_of_records() -> None:
    forwards: list[AnyRecord] = [topic(), partition(0), partition(70), topic("b", B), partition(0, B)]
    backwards: list[AnyRecord] = [topic("b", B), partition(0, B), topic(), partition(70), partition(0)]
    assert digest(image_of(forwards)) == digest(image_of(backwards))
