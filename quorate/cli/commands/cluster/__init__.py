"""`quorate cluster`. For `health`, `survey` queries the cluster, `causes` diagnoses it, and `report` words it."""

from quorate.cli.commands.cluster.group import app

__all__ = ["app"]
