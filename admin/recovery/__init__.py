"""Creates a new quorum or ensemble after the loss of a majority, from a surviving log or a backup."""
