"""The code that the processes of nodes share: configuration, startup, logging, authorization, reads and metrics."""
