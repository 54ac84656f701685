"""One-line bugs for Quorate's controller. The histories must find each of them."""

from typing import Final

from quorate.controller.handlers import alter_partition, partition_change, registration
from quorate.metadata.image import kafka_runs
from tests.controller.model.planted_bugs import Bug

BUGS: Final = {
    "fenced-follower-joins": Bug(alter_partition._Alteration._is_eligible, "or not broker.is_active", "", 0),
    "stale-epoch-counts": Bug(
        alter_partition._Alteration._alter, "sent_partition_epoch < partition_epoch", "False", 0
    ),
    "crash-counts-as-clean": Bug(
        registration._restart, "request.previous_broker_epoch == existing.epoch", "True", 3
    ),
    "fence-ends-reassignment": Bug(partition_change._goal, "any(map(may_lead, completed.isr))", "True", 19),
    "kafka-gets-successors": Bug(kafka_runs.kafka_value, "len(last_known) > 1", "False", 33),
}
