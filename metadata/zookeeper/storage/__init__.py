"""The files of the ZooKeeper server: a journal of transactions, and snapshots of the tree."""
