"""What an operator does in several steps: backups, recoveries, replica moves, take-overs and offline migrations."""
