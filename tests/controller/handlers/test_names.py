"""Names with every byte: each request gets a response, and its records can be replayed."""

from collections.abc import Callable
from typing import Any, Final

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.tree import browse, tree
from quorate.metadata.image.writer import image_records
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.credentials import AlterUserScramCredentialsRequest, ScramCredentialUpsertion
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.metadata.protocol.table import decode_request, encode_request
from tests.controller.stepped_controller import controller_with_broker, create

NAMES: Final = [
    *(f"a{chr(byte)}b" for byte in range(256)),
    "", " ", ".", "..", "\n", "é" * 100, "\U0001f600", "\u202e", "a" * 249, "a" * 250, "a" * 32_000, "%s{}$()`",
]  # fmt: skip


def quota(name: str) -> Any:
    entity = (EntityData(entity_type="user", entity_name=name),)
    return AlterClientQuotasRequest(
        entries=(AlteredEntry(entity=entity, ops=(OpData(key="producer_byte_rate", value=1.0),)),)
    )


def acl(name: str) -> Any:
    creation = AclCreation(
        resource_type=2,
        resource_name=name,
        resource_pattern_type=3,
        principal=f"User:{name}",
        host="*",
        operation=3,
        permission_type=3,
    )
    return CreateAclsRequest(creations=(creation,))


def user(name: str) -> Any:
    upsertion = ScramCredentialUpsertion(
        name=name, mechanism=1, iterations=4096, salt=b"salt", salted_password=b"s" * 32
    )
    return AlterUserScramCredentialsRequest(deletions=(), upsertions=(upsertion,))


def config_of_group(name: str) -> Any:
    change = IncrementalAlterableConfig(name="consumer.session.timeout.ms", config_operation=0, value="50000")
    resource = IncrementalAlterConfigsResource(resource_type=32, resource_name=name, configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,))


def config_key(name: str) -> Any:
    change = IncrementalAlterableConfig(name=name, config_operation=0, value=name)
    resource = IncrementalAlterConfigsResource(resource_type=4, resource_name="", configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,))


def feature(name: str) -> Any:
    return UpdateFeaturesRequest(feature_updates=(FeatureUpdateKey(feature=name, max_version_level=1),))


@pytest.mark.parametrize(
    "asking", [create, quota, acl, user, config_of_group, config_key, feature], ids=lambda f: f.__name__
)
def test_any_name_gets_a_response_and_its_records_can_be_replayed(asking: Callable[[str], Any]) -> None:
    node = controller_with_broker()
    version = {create: 7, user: 0}.get(asking, 1)
    for name in NAMES:
        # As it would come over the wire.
        request = decode_request(encode_request(asking(name), version, 1, None)[4:]).body
        node.call(request, api_version=version)
    assert node.controller.counters.faults == 0
    image = node.controller.committed_image
    delta = MetadataDelta(MetadataImage.EMPTY)
    for record in image_records(image):
        delta.replay(record)
    assert delta.apply(image.provenance) == image
    assert list(tree(browse(image)))


def test_create_topics_accepts_only_kafkas_legal_characters() -> None:
    node = controller_with_broker()
    made = {name for name in NAMES if node.call(create(name)).topics[0].error_code is ErrorCode.none}

    legal = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
    # a.b and a_b collide in metric names: the second one is rejected.
    assert made == ({f"a{one}b" for one in legal} - {"a_b"}) | {"a" * 249}
