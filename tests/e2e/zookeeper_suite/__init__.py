"""Apache ZooKeeper's own tests, from its published jars, on Quorate's members."""
