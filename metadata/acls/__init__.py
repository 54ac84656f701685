"""ACLs, and the index that authorizes requests (pure)."""
