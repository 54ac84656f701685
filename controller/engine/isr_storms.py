"""Decides how the queue runs the many AlterPartition requests that follow an outage or a restart.

**Groups.** Consecutive requests run as one operation, because replaying and encoding its records costs more than
a small request does. That makes executing them about four times as fast. Records and responses are the same as one by
one (tests/controller/engine/test_isr_storms.py). Each request was authorized before it entered the queue.

**Overtaking.** Short requests of other connections go ahead of a large one, so that a config or a heartbeat does not
wait for a whole storm. They do so once for each request that reaches the head of the queue, so none starves.
A large request also waits while a fenced broker still leads partitions, because those accept no writes meanwhile.

Safety rule: a connection's requests keep their order. Any other order is one that the network could have caused. If a
fence, a shutdown, an election or a reassignment gets ahead and changes the partition, it raises the partition epoch,
and the overtaken change is rejected. So is one that would add a broker that was fenced or has registered again. The
leader relies on neither ISR alone until it has the response. Early fencing and expired sessions are tasks, which never
waited for the queue. A controlled shutdown waits for its broker's own ISR changes (`Leadership.may_overtake`).
"""

from itertools import islice

from quorate.controller.engine.leadership import Leadership
from quorate.controller.engine.limits import EngineLimits
from quorate.controller.engine.operations import Outcome
from quorate.controller.engine.requests import PendingRequest
from quorate.metadata.protocol.brokers import AlterPartitionRequest


def is_large(pending: PendingRequest, limits: EngineLimits) -> bool:
    """Tells whether this is an AlterPartition request that short requests overtake."""
    return type(pending.request) is AlterPartitionRequest and pending.size_bytes > limits.large_isr_bytes


def may_overtake(leadership: Leadership, limits: EngineLimits, pending: PendingRequest) -> bool:
    return not is_large(pending, limits) and leadership.may_overtake(limits.long_cost, pending)


def next_group(leadership: Leadership, limits: EngineLimits, outcome: Outcome) -> list[PendingRequest]:
    """Returns the first request of the queue, and the AlterPartition requests behind it that fit into this turn."""
    group = [leadership.queue.first]
    group_cost = leadership.cost(group[0])
    for pending in islice(leadership.queue, 1, limits.operations_per_turn - outcome.operations):
        if type(pending.request) is not AlterPartitionRequest or pending.deadline_ms <= outcome.now_ms:
            break
        cost = leadership.cost(pending)
        if is_large(pending, limits) and leadership.tasks.is_moving_leaders:
            break
        spent = group_cost + outcome.cost if is_large(pending, limits) else group_cost
        if spent >= limits.isr_cost or cost > limits.long_cost:
            break
        group.append(pending)
        group_cost += cost
    return group
