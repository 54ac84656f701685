"""Sets and lifts the broker marks of `brokers drain` and `brokers demote`.

While a Kafka controller leads, only Quorate's own plans and reassignments respect `no.replicas`. The mark does not stop
moves that have begun, and internal topics such as __consumer_offsets use a marked broker if too few others are active.
`brokers unregister` lifts a cordon, but not a mark.
"""

from collections.abc import Collection

import attrs

from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.guardrails import ON, GuardrailKind
from quorate.procedures.replicas.checks import broker_names
from quorate.procedures.replicas.throttle import configs_request


async def change_marks(
    session: Session,
    kind: GuardrailKind,
    brokers: Collection[int],
    *,
    lift: bool,
    validate_only: bool = False,
) -> None:
    """Sets or lifts one mark of these brokers."""
    values = {kind.key(broker): None if lift else ON for broker in sorted(brokers)}
    request = attrs.evolve(configs_request(ResourceType.BROKER, "", values), validate_only=validate_only)
    (result,) = (await session.write(request)).responses
    failure = f"Could not {'lift' if lift else 'set'} the mark {kind} of broker {broker_names(brokers)}."
    check_response(failure, result.error_code, result.error_message)
