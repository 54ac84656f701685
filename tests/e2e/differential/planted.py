"""Bugs that release 0.4.0 had, to put back into our controller. The histories must find each of them."""

import contextlib
from typing import Any, Final
from unittest import mock

from quorate.controller.handlers import assignments, isr, registration

_exclusion_reason = assignments._exclusion_reason


def _take_all_eligibility(context: Any, restart: Any) -> Any:
    return isr.remove_unclean_incarnation(context, restart.broker_id)


def _leave_out_stopped(broker: Any, **options: Any) -> str | None:
    return "they have shut down" if broker.in_controlled_shutdown else _exclusion_reason(broker, **options)


BUGS: Final = {
    "retired-disk": mock.patch.object(isr, "remove_missing_replicas", _take_all_eligibility),
    "overtaking-restart": mock.patch.object(registration, "_check_session_expiry_order", return_value=None),
    "stopped-broker": mock.patch.object(assignments, "_exclusion_reason", _leave_out_stopped),
}


def planted(bug: str | None) -> contextlib.AbstractContextManager[Any]:
    return contextlib.nullcontext() if bug is None else BUGS[bug]
