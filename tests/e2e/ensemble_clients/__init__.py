"""Other projects' client libraries and systems on a ZooKeeper ensemble of real processes."""
