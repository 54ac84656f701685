"""An authorizer: users own the topics of their teams. The teams are in a file that may change at any time."""

import json
import pathlib
from collections.abc import Mapping, Sequence

from quorate.metadata.acls.authorizers import Action, RequestContext, Resource


class TeamAuthorizer:
    def configure(self, configs: Mapping[str, str]) -> None:
        self.file = pathlib.Path(configs["authorizer.teams.file"])

    def authorize(self, context: RequestContext, actions: Sequence[Action]) -> list[bool]:
        # This may block, as would a request to a policy server. If it raises, the client is told to try again.
        teams = json.loads(self.file.read_text()).get(context.principal, [])
        prefixes = tuple(f"{team}." for team in teams)
        return [
            action.resource_type is Resource.TOPIC and action.resource_name.startswith(prefixes)
            for action in actions
        ]
