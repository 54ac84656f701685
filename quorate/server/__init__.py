"""The code that controllers and brokers share: configuration, startup, authorization, reads and metrics."""
