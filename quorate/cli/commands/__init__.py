"""A module or package for each group of commands: its options, its requests and its output.

Logic that only one group needs is here too, such as the lock recipe and its guard process in `zookeeper/`. Groups do
not import each other; what they share is in `cli/terminal/`. Three large subjects have
their own packages: `cli/demos/`, `procedures/offline_migration/` and `procedures/recovery/`.
"""
