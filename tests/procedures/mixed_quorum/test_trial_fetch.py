"""The check reads the log with a controller's own servers and rights."""

from quorate.admin.client.session import open_session
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import parse_server
from quorate.procedures.mixed_quorum.trial_fetch import fetched_image
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside


class OnlyFetches(DescribedKafka):
    def handle(self, call):
        if call.client_id == "standby" and not isinstance(call.request, raft.FetchRequest):
            call.reject(ErrorCode.cluster_authorization_failed, "denied")
        else:
            super().handle(call)


class OtherCluster(DescribedKafka):
    def handle(self, call):
        call.respond(raft.FetchResponse(error_code=ErrorCode.inconsistent_cluster_id))


async def test_the_right_to_fetch_is_enough():
    kafka, reporter = OnlyFetches(), CollectedWarnings()
    servers = [parse_server(kafka.address)]
    async with (
        kafka.serving(),
        open_session(servers, reporter=reporter) as admin,
        open_session(servers, reporter=reporter, client_id="standby") as own,
    ):
        image = await fetched_image(admin, own, "C0")

    assert image.features.metadata_version > 0


async def test_one_bootstrap_server_of_another_cluster_is_refused(run, tmp_path):
    kafka, other = DescribedKafka().with_followers(), OtherCluster()
    kafka.file["controller.quorum.bootstrap.servers"] += f",{other.address}"
    options = ("--write-from", kafka.saved(tmp_path / "kafka.properties"), "--bootstrap", kafka.address)
    async with kafka.serving(), other.serving():
        code, document = await json_beside(run, "quorum", "check-controller", tmp_path / "new.toml", *options)

    assert (code, [finding["code"] for finding in document["findings"]]) == (10, ["other-cluster"])
