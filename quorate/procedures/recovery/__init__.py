"""Creates a new controller quorum or ZooKeeper ensemble from a surviving log or a backup after the
loss of a majority, and checks that this recovery has finished.
"""
