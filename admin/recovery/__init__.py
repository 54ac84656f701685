"""A new quorum or ensemble after the loss of a majority: from a surviving log (`recover`), or a backup (`restore`)."""
