"""The cluster's metadata, and the code that controllers and brokers share to replicate and serve it."""
