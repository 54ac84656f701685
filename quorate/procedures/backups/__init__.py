"""Takes, verifies and rotates backups of a cluster's metadata and of a ZooKeeper ensemble's tree.

The file format is in `disks/metadata_logs/backup_file.py`, because the readers of logs recognize backups too.
`procedures/recovery/` creates a new quorum or ensemble from a backup.
"""
