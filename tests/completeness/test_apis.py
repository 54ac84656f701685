"""Each request that the active controller handles has been considered for every list of requests."""

import importlib

import pytest

from quorate.controller.handlers.table import HANDLERS
from quorate.metadata.protocol.table import APIS

LISTS = {
    "inline": (
        "controller/handlers/cost.py",
        "_SESSION_REQUESTS",
        "Must it stay on the event loop, to read sessions?",
    ),
    "early": (
        "controller/handlers/migration_guard.py",
        "_NODE_REQUESTS",
        "Is it served before a migration's copy?",
    ),
    "small": (
        "controller/handlers/migration_guard.py",
        "_NODE_AND_ISR_REQUESTS",
        "Does it always fit a znode?",
    ),
    "kraft": ("zookeeper_mode/core.py", "NOT_IN_ZOOKEEPER", "Is it unknown in ZooKeeper mode?"),
    "routine": ("controller/audit/trail.py", "_ROUTINE_REQUESTS", "Is it too frequent for the audit log?"),
    "brief": (
        "controller/audit/trail.py",
        "_REGISTRATION_REQUESTS",
        "Should the audit log omit its changes of partitions?",
    ),
    "broker": (
        "controller/engine/active.py",
        "_BROKER_STATE_REQUESTS",
        "Does it change the state of a broker?",
    ),
    "quota": ("controller/handlers/table.py", "STRICT_SINCE", "Does controller_mutation_rate limit it?"),
}
"""The file and the name of each list, and the question that decides whether a request belongs there."""

ANSWERS = {
    "AllocateProducerIds": "routine",
    "AlterClientQuotas": "",
    "AlterConfigs": "",
    "AlterPartition": "small routine",
    "AlterPartitionReassignments": "",
    "AlterUserScramCredentials": "",
    "AssignReplicasToDirs": "small routine",
    "BrokerHeartbeat": "inline early small kraft routine broker",
    "BrokerRegistration": "inline early small kraft brief broker",
    "ControllerRegistration": "inline early small kraft",
    "CreateAcls": "",
    "CreateDelegationToken": "",
    "CreatePartitions": "quota",
    "CreateTopics": "quota",
    "DeleteAcls": "",
    "DeleteTopics": "quota",
    "ElectLeaders": "",
    "ExpireDelegationToken": "",
    "IncrementalAlterConfigs": "",
    "InitProducerId": "kraft routine",
    "RenewDelegationToken": "",
    "UnregisterBroker": "inline early small kraft brief broker",
    "UnregisterController": "inline early small kraft",
    "UpdateFeatures": "kraft",
}
"""For each request, the questions whose answer is yes."""

SERVED_ELSEWHERE = {"AddRaftVoter", "RemoveRaftVoter", "SteerMigration"}
"""The writes that Raft or the migration's driver serves."""


def _names(requests) -> set[str]:
    return {request.__name__.removesuffix("Request") for request in requests}


def test_every_handled_request_has_a_row_in_the_table_of_apis():
    missing = _names(request for request in HANDLERS if request.api_key not in APIS)

    assert not missing, f"add {missing} to metadata/protocol/table.py"


def test_every_forwarded_write_has_a_handler():
    writes = _names(api.request for api in APIS.values() if api.forwardable and not api.reads)

    assert writes - _names(HANDLERS) == SERVED_ELSEWHERE, "add it to controller/handlers/table.py"


def test_every_handled_request_has_its_answers():
    questions = "".join(
        f"\n  {word}: {question} ({name} in {file})" for word, (file, name, question) in LISTS.items()
    )

    assert _names(HANDLERS) == ANSWERS.keys(), (
        f"add {_names(HANDLERS) - ANSWERS.keys()} to ANSWERS in this file:{questions}\n"
        "If its work grows with the image, estimate that in _image_cost of controller/handlers/cost.py."
    )
    assert set(" ".join(ANSWERS.values()).split()) == LISTS.keys()


@pytest.mark.parametrize("word", LISTS)
def test_a_list_has_the_requests_whose_answer_is_yes(word):
    file, name, question = LISTS[word]
    module = importlib.import_module("quorate." + file.removesuffix(".py").replace("/", "."))
    wanted = {request for request, answers in ANSWERS.items() if word in answers.split()}

    assert _names(getattr(module, name)) == wanted, f"correct {name} in {file}. {question}"
