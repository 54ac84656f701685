"""The logic of operations with several steps: backups, recoveries, replica moves, mixed quorums, offline migrations."""
