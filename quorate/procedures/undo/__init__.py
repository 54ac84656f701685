"""Brings ACLs, topic configs and quotas back to an earlier state with admin requests: `quorate history restore`."""
