"""A current ClickHouse, embedded, keeps a KeeperMap and serial ids through failovers. See `Program.play`."""

import pathlib
import sys
import time

from chdb import session

nodes = "".join(
    "<node><host>{}</host><port>{}</port></node>".format(*one.split(":")) for one in sys.argv[1].split(",")
)
config = pathlib.Path("config.xml").absolute()
config.write_text(f"""<clickhouse>
    <zookeeper>{nodes}</zookeeper>
    <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
    <send_crash_reports><enabled>false</enabled></send_crash_reports>
    <placement><use_imds>0</use_imds></placement>
</clickhouse>""")
database = session.Session(f"{config.with_name('database')}?config-file={config}")


def sql(text: str) -> str:
    """Repeats the statement until ClickHouse has a session again."""
    deadline = time.monotonic() + 120
    while True:
        try:
            return str(database.query(text, "CSV")).strip()
        except RuntimeError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


sql("CREATE TABLE map (key UInt64, value String) ENGINE KeeperMap('/map') PRIMARY KEY key")
ids = []
for turn in range(4):
    if turn:
        input("failover\n")
    sql(f"INSERT INTO map SELECT number + {200 * turn}, 'value' FROM numbers(200)")
    ids.append(int(sql("SELECT generateSerialID('orders')")))

assert sql("SELECT count() FROM map") == "800"
assert ids == sorted(set(ids)), ids
sql("DROP TABLE map SYNC")
print("passed", flush=True)
