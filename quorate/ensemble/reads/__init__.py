"""The requests that a member answers from its own state: reads, watches and, through `logins/`, authentication
(pure).

A request has the tree to itself from its first step to its last: `serving.py` sees to that.

`Reads` can answer every such request. `fast_path.py` answers the common ones faster, `listings.py` keeps encoded
lists of children, and `passing.py` lets a write go to the leader before the reads that precede it are answered.
"""

from quorate.ensemble.reads.requests import Reads, is_lease_probe

__all__ = ["Reads", "is_lease_probe"]
