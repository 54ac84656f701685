"""`quorum check-controller` against a stand-in for Kafka's leader: its findings, its verdicts and its exit codes."""

import pytest

from quorate.metadata.records.kafka_format import KafkaBatch, read_batch, seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.commands.documented_json import check_documented
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside, run_beside
from tests.rigs.pki import authority, issue
from tests.rigs.ports import free_port

SECRET = "s3cret-of-kafka"
CHECK = ("quorum", "check-controller")


def leader_of_three(**settings):
    return DescribedKafka(**settings).with_followers()


def own_file(tmp_path, kafka, node_id=70, **settings):
    """Writes the file of a controller that replaces the leader, or that has another id."""
    values = {
        **kafka.file,
        "node.id": node_id,
        "listeners": kafka.file["listeners"] if node_id == 70 else f"C0://127.0.0.1:{free_port()}",
        "metadata.log.dir": tmp_path / "quorate",
        **{name.replace("_", "."): value for name, value in settings.items()},
    }
    path = tmp_path / "quorate.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
    return path


def codes(document):
    return [(finding["code"], finding["severity"]) for finding in document["findings"]]


async def test_a_file_that_is_written_from_kafkas_passes_and_a_difference_is_a_warning(run, tmp_path):
    kafka = leader_of_three(num_io_threads="4", num_partitions="3", log_dirs=str(tmp_path / "kafka"))
    source = kafka.saved(tmp_path / "kafka.properties")
    kafka.file["num.partitions"] = "5"  # the file was edited after the controller's start
    async with kafka.serving():
        code, document = await json_beside(run, *CHECK, tmp_path / "quorate.toml", "--write-from", source)

    assert (code, codes(document)) == (0, [("setting-differs", "warning")])
    assert document["findings"][0]["what"] == (
        "num.partitions is 3 on Quorate controller 70, and 5 on Kafka controller 70."
    )
    assert (document["replaces_voter"], document["can_vote"]) == (True, True)
    check_documented("quorum check-controller", document)


@pytest.mark.parametrize(("node_id", "expected"), [(4, 0), (70, 10)])
async def test_a_file_without_the_static_voters_suits_only_a_standby(run, tmp_path, node_id, expected):
    kafka = leader_of_three()
    kafka.make_static()
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, own_file(tmp_path, kafka, node_id))

    assert ran.code == expected
    assert ("Cannot vote yet: The quorum has static voters" in ran.out) == (node_id == 4)
    assert ("Controller 4 can be a standby. It cannot vote yet" in ran.out) == (node_id == 4)
    assert ("Refused: A static voter has the node.id 70" in ran.out) == (node_id == 70)


async def test_hidden_settings_are_asked_for_and_compared_by_the_file_without_being_printed(run, tmp_path):
    kafka = leader_of_three(
        delegation_token_secret_key=SECRET, authorizer_class_name=STANDARD_AUTHORIZER, super_users="User:a"
    )
    path = own_file(tmp_path, kafka, delegation_token_secret_key=SECRET + "2", super_users="User:b")
    source = kafka.saved(tmp_path / "kafka.properties")
    async with kafka.serving():
        blind_code, blind = await json_beside(run, *CHECK, path)
        code, document = await json_beside(run, *CHECK, path, "--kafka-config", source)

    assert (blind_code, codes(blind)) == (0, [("hidden-settings", "unknown")])
    assert blind["findings"][0]["what"].endswith("delegation.token.secret.key, super.users.")
    assert (code, codes(document)) == (10, [("token-secret", "no-vote"), ("super-users", "no-vote")])
    assert SECRET not in str(document)


async def test_a_controller_that_denies_its_configs_is_asked_for_and_its_file_stands_in(run, tmp_path):
    kafka = leader_of_three()
    path = own_file(tmp_path, kafka)
    kafka.file["create.topic.policy.class.name"] = "com.example.Policy"
    source = kafka.saved(tmp_path / "kafka.properties")
    kafka.denies_configs = True
    async with kafka.serving():
        _, blind = await json_beside(run, *CHECK, path)
        _, document = await json_beside(run, *CHECK, path, "--kafka-config", source)

    assert codes(blind) == [("not-asked", "unknown")]
    assert codes(document) == [("java-plugin", "no-vote")]


async def test_a_record_that_cannot_be_replayed_is_refused_before_any_controller_runs(run, tmp_path):
    kafka = leader_of_three()
    end = kafka.end
    empty = KafkaBatch(
        base_offset=end.offset, epoch=end.epoch, append_time_ms=5, is_control=False, records=()
    )
    kafka.batches.append(read_batch(seal_entries(empty, 1, encode_entries(0, [b"\x01\x7f\x00\x00"]))))
    async with kafka.serving():
        code, document = await json_beside(run, *CHECK, own_file(tmp_path, kafka, node_id=4))

    assert (code, codes(document)) == (10, [("unreadable-record", "refused")])


async def test_bootstrap_servers_that_do_not_lead_to_the_log_are_refused(run, tmp_path):
    kafka = leader_of_three()
    path = own_file(tmp_path, kafka, controller_quorum_bootstrap_servers=f"127.0.0.1:{free_port()}")
    async with kafka.serving():
        code, document = await json_beside(run, *CHECK, path, "--bootstrap", kafka.address, "--timeout", "3")

    assert (code, codes(document)) == (10, [("cannot-fetch", "refused")])


async def test_kafkas_directory_a_new_address_and_auto_join_are_found(run, tmp_path):
    kafka = leader_of_three()
    (tmp_path / "kafka" / "__cluster_metadata-0").mkdir(parents=True)
    moved = {"listeners": f"C0://127.0.0.1:{free_port()}", "controller_quorum_auto_join_enable": "true"}
    async with kafka.serving():
        path = own_file(tmp_path, kafka, metadata_log_dir=tmp_path / "kafka", **moved)
        _, replacement = await json_beside(run, *CHECK, path)
        _, standby = await json_beside(run, *CHECK, own_file(tmp_path, kafka, node_id=4, **moved))

    assert codes(replacement) == [("kafkas-directory", "refused"), ("new-address", "warning")]
    assert codes(standby) == [("auto-join", "warning")]


def test_a_java_authorizer_stays_in_the_written_file_which_is_then_refused(run, tmp_path):
    kafka = leader_of_three(authorizer_class_name="org.example.Authorizer")
    path = tmp_path / "quorate.properties"

    ran = run(*CHECK, str(path), "--write-from", kafka.saved(tmp_path / "kafka.properties"))

    assert ran.code == 10
    assert "Refused: The controller would not start: authorizer.class.name" in ran.out
    assert "authorizer.class.name=org.example.Authorizer" in path.read_text()


async def test_a_controller_that_alone_allows_everyone_gets_no_vote(run, tmp_path):
    kafka = leader_of_three(authorizer_class_name=STANDARD_AUTHORIZER, super_users="User:a")
    path = own_file(tmp_path, kafka, allow_everyone_if_no_acl_found="true")
    source = kafka.saved(tmp_path / "kafka.properties")
    async with kafka.serving():
        code, document = await json_beside(run, *CHECK, path, "--kafka-config", source)

    assert (code, codes(document)) == (10, [("authorizer", "no-vote")])


def test_a_file_can_be_written_while_the_quorum_is_lost(run, tmp_path):
    path, source = tmp_path / "quorate.properties", leader_of_three().saved(tmp_path / "kafka.properties")

    assert run(*CHECK, str(path), "--write-only").code == 2
    assert run(*CHECK, str(path), "--write-from", source, "--write-only").code == 0
    assert "node.id=70" in path.read_text()


@pytest.mark.parametrize(
    ("ours", "of_70", "of_71", "is_unchecked"),
    [("a", "a", "a", True), ("b", "a", "a", True), ("b", "a", "b", True), ("a", "a", "b", False)],
)
async def test_a_store_of_this_host_does_not_count_as_that_of_another_controller(
    run, tmp_path, ours, of_70, of_71, is_unchecked
):
    ca = authority("ca")
    for name in "ab":
        (tmp_path / name).write_text(issue("node", ca).keystore())
    kafka = leader_of_three(listener_security_protocol_map="C0:PLAINTEXT,C1:SSL", ssl_keystore_type="PEM")
    kafka.file["controller.listener.names"] += ",C1"
    kafka.file["listeners"] += f",C1://127.0.0.1:{free_port()}"
    path = own_file(tmp_path, kafka, ssl_keystore_location=tmp_path / ours)
    files = []
    for node_id, store in ((71, of_71), (70, of_70)):
        kafka.file |= {"node.id": str(node_id), "ssl.keystore.location": str(tmp_path / store)}
        files += ["--kafka-config", kafka.saved(tmp_path / f"{node_id}.properties")]
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, path, *files)

    unchecked = f"Not checked: The CAs and issuers in {tmp_path / of_71} on Kafka controller 71 are unknown."
    assert (ran.code, ran.out.count("Not checked"), unchecked in ran.out) == (0, is_unchecked, is_unchecked)
