"""Reports the voters that have refused to reload their keystore or truststore (pure).

Such a voter works with the stores in its memory, but a restart would load the files as they are. The finding only
warns: no failover depends on it, and a correct rotation passes through this state between the writes of two files.
"""

from collections.abc import Iterator, Mapping

from quorate.controller.findings import HealthProblem
from quorate.metadata.printable import printable
from quorate.network.certificate_reports import CertificateReport
from quorate.server.conditions import Condition, ConditionKind


def findings(reports: Mapping[int, CertificateReport]) -> Iterator[HealthProblem]:
    """Yields one finding for each such voter, with the reason of its first such listener."""
    for id, report in sorted(reports.items()):
        reasons = (listener.refusal for listener in report.listeners.values() if listener.refusal is not None)
        if (why := next(reasons, None)) is not None:
            yield HealthProblem(
                ("refused stores", id),
                f"Controller {id} has refused its changed keystore or truststore, and still uses the former one, so "
                f"it may not return from a restart. The reason: {printable(why).rstrip('.')}.",
                is_logged=False,  # that controller has logged it
                conditions=(Condition(ConditionKind.REFUSED_STORES, id),),
            )
