"""`quorate cluster`. For its command `health`, `survey` queries the cluster, and `report` words the result."""

from quorate.admin.commands.cluster.group import app

__all__ = ["app"]
