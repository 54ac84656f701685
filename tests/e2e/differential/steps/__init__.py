"""The steps of a history, by subject. Each module has `STEPS`, which gives each of its steps a weight."""
