"""The client of a running cluster that the feed and the commands share: its settings, and the reader of the log."""
