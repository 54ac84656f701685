"""Maps each Kafka request type that the active controller's queue accepts to its handler function, and lists the
requests that the controller mutation quota limits.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from quorate.controller.handlers.acls import create_acls, delete_acls
from quorate.controller.handlers.alter_partition import alter_partition
from quorate.controller.handlers.configs import alter_configs, incremental_alter_configs
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.credentials import alter_user_scram_credentials
from quorate.controller.handlers.elections import elect_leaders
from quorate.controller.handlers.feature_levels import update_features
from quorate.controller.handlers.heartbeats import broker_heartbeat
from quorate.controller.handlers.partitions import create_partitions
from quorate.controller.handlers.producer_ids import allocate_producer_ids, init_producer_id
from quorate.controller.handlers.quotas import alter_client_quotas
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.controller.handlers.registration import (
    register_broker,
    register_controller,
    unregister_broker,
    unregister_controller,
)
from quorate.controller.handlers.replica_dirs import assign_replicas_to_dirs
from quorate.controller.handlers.result import ControllerResult
from quorate.controller.handlers.tokens import (
    create_delegation_token,
    expire_delegation_token,
    renew_delegation_token,
)
from quorate.controller.handlers.topics import create_topics, delete_topics
from quorate.metadata.protocol.acls import CreateAclsRequest, DeleteAclsRequest
from quorate.metadata.protocol.brokers import (
    AllocateProducerIdsRequest,
    AlterPartitionRequest,
    AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
)
from quorate.metadata.protocol.configs import AlterConfigsRequest, IncrementalAlterConfigsRequest
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.protocol.credentials import AlterUserScramCredentialsRequest
from quorate.metadata.protocol.features import UpdateFeaturesRequest
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest
from quorate.metadata.protocol.tokens import (
    CreateDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
)
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    ElectLeadersRequest,
)

type Handler = Callable[[Context, Any], ControllerResult[Any]]

HANDLERS: Final[Mapping[type, Handler]] = {
    CreateTopicsRequest: create_topics,
    DeleteTopicsRequest: delete_topics,
    CreatePartitionsRequest: create_partitions,
    IncrementalAlterConfigsRequest: incremental_alter_configs,
    AlterConfigsRequest: alter_configs,
    ElectLeadersRequest: elect_leaders,
    AlterPartitionReassignmentsRequest: alter_partition_reassignments,
    AlterPartitionRequest: alter_partition,
    BrokerRegistrationRequest: register_broker,
    BrokerHeartbeatRequest: broker_heartbeat,
    UnregisterBrokerRequest: unregister_broker,
    ControllerRegistrationRequest: register_controller,
    UnregisterControllerRequest: unregister_controller,
    AssignReplicasToDirsRequest: assign_replicas_to_dirs,
    AllocateProducerIdsRequest: allocate_producer_ids,
    InitProducerIdRequest: init_producer_id,
    CreateAclsRequest: create_acls,
    DeleteAclsRequest: delete_acls,
    AlterClientQuotasRequest: alter_client_quotas,
    AlterUserScramCredentialsRequest: alter_user_scram_credentials,
    UpdateFeaturesRequest: update_features,
    CreateDelegationTokenRequest: create_delegation_token,
    RenewDelegationTokenRequest: renew_delegation_token,
    ExpireDelegationTokenRequest: expire_delegation_token,
}
"""By the class of the request value."""

STRICT_SINCE: Final[Mapping[type, int]] = {
    CreateTopicsRequest: 6,
    CreatePartitionsRequest: 3,
    DeleteTopicsRequest: 5,
}
"""The requests that controller_mutation_rate limits, and the version since which they are rejected instead of throttled
(KIP-599)."""
