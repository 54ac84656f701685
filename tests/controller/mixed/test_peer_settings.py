"""Whose settings a controller accepts as those of another voter."""

from quorate.controller.mixed.peer_settings import ask_controller
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.metadata.network.connection import Plaintext
from tests.admin.mixed_quorum.described_kafka import DescribedKafka
from tests.controller.cluster_state import config
from tests.controller.recorded_kafka import CLUSTER_ID, standby_of


async def test_a_controller_of_another_cluster_counts_as_silent_although_its_ids_match(tmp_path):
    kafka = DescribedKafka()
    async with kafka.serving(), standby_of(kafka, tmp_path / "controller", node_id="5") as address:
        endpoint = Endpoint("C0", address.host, address.port)
        question = (config(request_timeout_ms=60_000), endpoint, ReplicaKey(5), Plaintext())

        assert await ask_controller(*question, "other") is None
        assert (await ask_controller(*question, CLUSTER_ID)).host == address.host
