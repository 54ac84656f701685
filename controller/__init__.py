"""The active controller, which turns requests into records, and the process that runs it."""
