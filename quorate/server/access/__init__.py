"""Authorization: whether a client may perform an operation on a resource."""
