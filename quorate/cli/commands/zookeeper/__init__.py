"""Lists the subcommands of `quorate zookeeper`: run a server, import Apache ZooKeeper's data, browse, dump and load
znodes, run a command under a lock, and run a demo.
"""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("start", "Runs a member of an ensemble, or a standalone server.", "zookeeper.start:start"),
        Entry("import", "Imports an Apache ZooKeeper data directory.", "zookeeper.importing:import_"),
        Entry("dump", "Dumps the whole tree to a file: paths, data, stats, ACLs.", "zookeeper.tree:dump"),
        Entry("load", "Loads a dump into an empty ensemble or chroot.", "zookeeper.tree:load"),
        Entry("ls", "Lists the children of a znode, with their stats.", "zookeeper.tree:ls"),
        Entry("get", "Prints a znode's data and stat.", "zookeeper.tree:get"),
        Entry("lock", "Runs a command while holding a lock.", "zookeeper.lock:lock"),
        Entry(
            "demo",
            "Demonstrates leader election and failover.",
            "election:demo",
            package="demos",
        ),
    ),
    help="Run a ZooKeeper server; browse, dump and load an ensemble.",
    add_completion=False,
)
