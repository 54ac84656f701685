"""Checks that after a voter is added, controller.quorum.voters of each controller still lists all voters.

A dynamic quorum can outgrow that list, but a controller with a new disk asks only the listed voters before it creates
a quorum.
"""

from collections.abc import Sequence

from quorate.admin.client.quorum_voters import Step, VoterReport, after
from quorate.admin.client.session import Session, call_nodes
from quorate.controller.bootstrap.status import omitted_voters_warning
from quorate.controller.mixed.compared_settings import settings_request
from quorate.controller.wording import listed
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.errors import ErrorCode
from quorate.network.addresses import Address, canonical_voters
from quorate.network.connection import Failure
from quorate.raft.bootstrap.reports import STATIC_VOTERS_KEY


async def check_voter_lists(session: Session, report: VoterReport, steps: Sequence[Step]) -> list[str]:
    """Returns a warning for each controller whose list would omit a voter after the steps."""
    added = {int(step.key.id): step.endpoint for step in steps if step.endpoint is not None}
    if not added or report.is_ensemble:
        return []
    voter_ids = set(after(report, tuple(steps)))
    requests = {
        id: (Address(endpoint.host, endpoint.port), settings_request(id, (STATIC_VOTERS_KEY,)))
        for id, endpoint in {**report.endpoints, **added}.items()
        if id in voter_ids
    }
    lists = {
        id: [entry for config in result.configs for entry in canonical_voters(split_list(config.value))]
        for id, response in (await call_nodes(requests, session.request_options)).items()
        if not isinstance(response, Failure)
        for result in response.results
        if result.error_code is ErrorCode.none
    }
    warnings = []
    for id, entries in sorted(lists.items()):
        listed_ids = {entry.partition("@")[0] for entry in entries}
        if entries and (omitted := [voter for voter in voter_ids if str(voter) not in listed_ids]):
            warnings.append(omitted_voters_warning(id, omitted))
    if any(lists.values()) and (unchecked := sorted(voter_ids - lists.keys())):
        warnings.append(
            f"{STATIC_VOTERS_KEY} of controller {listed(unchecked)} could not be read. It must list all voters."
        )
    return warnings
