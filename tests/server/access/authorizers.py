"""Authorizers that nodes of the tests load by name."""

import sys
import threading

from quorate.metadata.acls.authorizers import Resource


class NoSecrets:
    """Allows everything on topics but `secret`, and what nodes and their operators need on the cluster."""

    def configure(self, configs):
        NoSecrets.configs = configs

    def authorize(self, context, actions):
        return [
            one.operation.name in ("CLUSTER_ACTION", "DESCRIBE")
            if one.resource_type is Resource.CLUSTER
            else one.resource_name != "secret"
            for one in actions
        ]


class Broken:
    """Raises for DeleteTopics, and hangs for all else."""

    def authorize(self, context, actions):
        if context.api == "DeleteTopics":
            raise ConnectionError("the policy server is down")
        threading.Event().wait()


class Asynchronous:
    async def authorize(self, context, actions):
        return [True] * len(actions)


class ConfiguredAsynchronously(NoSecrets):
    async def configure(self, configs):
        pass


class Exiting(NoSecrets):
    def configure(self, configs):
        sys.exit(0)
