"""Fields that a version lacks, or encodes in another form."""

from typing import Any

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol import brokers, cluster, features, raft, topics
from quorate.metadata.protocol.convert import IGNORABLE, LEGACY_ENCODINGS, UnencodableValue
from quorate.metadata.protocol.table import (
    APIS,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)


def round_trip(request: Any, version: int) -> Any:
    return decode_request(encode_request(request, version, 1, None)[4:]).body


def test_request_is_not_encoded_in_a_version_that_lacks_a_required_field() -> None:
    """validate_only came with UpdateFeatures v1: dropping it would carry out what was only to be tried."""
    trial = features.UpdateFeaturesRequest(validate_only=True)

    with pytest.raises(UnencodableValue, match="validate_only"):
        encode_request(trial, 0, 1, None)
    assert round_trip(trial, 1) == trial


def test_ignorable_field_of_a_request_is_dropped() -> None:
    request = cluster.ApiVersionsRequest(client_software_name="quorate", client_software_version="1")

    assert round_trip(request, 0) == cluster.ApiVersionsRequest()
    assert round_trip(request, 3) == request


def test_response_is_encoded_for_an_old_version_without_its_newer_fields() -> None:
    answer = topics.CreateTopicsResponse(topics=(topics.CreatableTopicResult(name="a", num_partitions=3),))

    old = decode_response(19, 2, encode_response(19, 2, 1, answer)[4:])

    assert old == topics.CreateTopicsResponse(topics=(topics.CreatableTopicResult(name="a"),))


def test_field_that_a_version_lacks_is_decoded_as_its_default() -> None:
    request = brokers.BrokerRegistrationRequest(broker_id=1, cluster_id="c", incarnation_id=ZERO_UUID)

    assert round_trip(request, 0).previous_broker_epoch == -1


def test_null_uuid_array_differs_from_an_empty_one() -> None:
    """A broker that does not know yet which directories are cordoned must not say that none is."""
    unknown = brokers.BrokerHeartbeatRequest(broker_id=1, current_metadata_offset=7)
    none = brokers.BrokerHeartbeatRequest(broker_id=1, current_metadata_offset=7, cordoned_log_dirs=())

    assert round_trip(unknown, 2).cordoned_log_dirs is None
    assert round_trip(none, 2).cordoned_log_dirs == ()
    assert (
        len(encode_request(none, 2, 1, "1")) == len(encode_request(unknown, 2, 1, "1")) + 3
    )  # as in the traces
    with pytest.raises(UnencodableValue, match="cordoned_log_dirs"):
        encode_request(none, 1, 1, "1")


def test_delete_topics_by_name_round_trips_in_old_and_new_versions() -> None:
    request = topics.DeleteTopicsRequest(
        topics=(topics.DeleteTopicState(name="a"), topics.DeleteTopicState(name="b")), timeout_ms=5
    )

    assert round_trip(request, 5) == request
    assert round_trip(request, 6) == request


def test_delete_topics_by_id_needs_a_new_version() -> None:
    request = topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(topic_id=ZERO_UUID),), timeout_ms=5)

    with pytest.raises(UnencodableValue, match="only by name"):
        encode_request(request, 5, 1, None)


def test_fetch_replica_id_is_one_field_in_all_versions() -> None:
    request = raft.FetchRequest(
        replica_state=raft.FetchReplicaState(replica_id=3), max_wait_ms=500, min_bytes=0
    )

    for version in range(13, 19):
        assert round_trip(request, version).replica_state.replica_id == 3


def test_isr_without_epochs_is_decoded_with_unknown_epochs() -> None:
    partition = brokers.AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=1,
        new_isr_with_epochs=(brokers.BrokerState(broker_id=2, broker_epoch=17),),
        partition_epoch=4,
    )
    request = brokers.AlterPartitionRequest(
        broker_id=2,
        broker_epoch=17,
        topics=(brokers.AlterPartitionRequestTopicData(topic_id=ZERO_UUID, partitions=(partition,)),),
    )

    assert round_trip(request, 3) == request
    assert round_trip(request, 2).topics[0].partitions[0].new_isr_with_epochs == (
        brokers.BrokerState(broker_id=2),
    )


def test_successors_keep_their_order_without_directory_ids() -> None:
    candidates = tuple(raft.ReplicaInfo(candidate_id=i, candidate_directory_id=ZERO_UUID) for i in (3, 1))
    partition = raft.EndQuorumEpochRequestPartitionData(
        partition_index=0, leader_id=2, leader_epoch=1, preferred_candidates=candidates
    )
    request = raft.EndQuorumEpochRequest(
        topics=(raft.EndQuorumEpochRequestTopicData(topic_name="t", partitions=(partition,)),)
    )

    assert round_trip(request, 0) == round_trip(request, 1) == request


@pytest.mark.parametrize(("upgrade_type", "after"), [(1, 1), (2, 2), (3, 2)])
def test_upgrade_type_is_reduced_to_allow_downgrade_in_version_0(upgrade_type: int, after: int) -> None:
    update = features.FeatureUpdateKey(feature="f", max_version_level=1, upgrade_type=upgrade_type)
    request = features.UpdateFeaturesRequest(feature_updates=(update,))

    assert round_trip(request, 0).feature_updates[0].upgrade_type == after
    assert round_trip(request, 1) == request


def test_metadata_distinguishes_all_topics_from_none_where_the_version_can() -> None:
    everything, nothing = cluster.MetadataRequest(), cluster.MetadataRequest(topics=())

    assert round_trip(everything, 0).topics is None
    assert round_trip(everything, 1).topics is None
    assert round_trip(nothing, 1).topics == ()
    with pytest.raises(UnencodableValue, match="no topics"):
        encode_request(nothing, 0, 1, None)


@pytest.mark.parametrize(
    "wrong",
    [
        topics.CreatableTopicResult(name="n" * 0x8000),
        topics.CreatableTopicResult(name="a", num_partitions=2**31),
        topics.CreatableTopicResult(name="\ud800"),
        topics.CreatableTopicResult(name=None),  # type: ignore[arg-type]
        topics.CreatableTopicResult(name=7),  # type: ignore[arg-type]
    ],
)
@pytest.mark.parametrize("version", [5, 7])
def test_value_of_the_wrong_type_is_unencodable(wrong: Any, version: int) -> None:
    with pytest.raises(UnencodableValue):
        encode_response(19, version, 1, topics.CreateTopicsResponse(topics=(wrong,)))


def test_unknown_error_code_is_decoded_as_unknown_server_error() -> None:
    """A newer node may respond with one."""
    known = encode_response(64, 0, 1, brokers.UnregisterBrokerResponse(error_code=ErrorCode.not_controller))
    newer = known.replace(ErrorCode.not_controller.to_bytes(2, "big"), (30_000).to_bytes(2, "big"))

    assert decode_response(64, 0, newer[4:]).error_code is ErrorCode.unknown_server_error


def test_unknown_tag_is_skipped() -> None:
    frame = encode_request(brokers.UnregisterBrokerRequest(broker_id=5), 0, 1, None)[4:]
    assert frame[-1] == 0

    with_tags = frame[:-1] + bytes([2, 7, 3]) + b"abc" + bytes([9, 0])

    assert decode_request(with_tags).body == brokers.UnregisterBrokerRequest(broker_id=5)


def test_conversion_tables_name_only_existing_fields() -> None:
    """A misspelt entry would silently do nothing."""
    classes = {
        name: thing
        for module in (brokers, cluster, features, raft, topics)
        for name, thing in vars(module).items()
        if hasattr(thing, "__attrs_attrs__")
    }
    for class_name, field in IGNORABLE:
        assert field in {a.name for a in classes[class_name].__attrs_attrs__}
    for (class_name, _), form in LEGACY_ENCODINGS.items():
        assert form.field in {a.name for a in classes[class_name].__attrs_attrs__}
    assert {name for name, _ in IGNORABLE} >= {"FetchPartition", "VoteRequest"}
    assert set(APIS) >= {1, 3, 18, 19, 52, 62}
