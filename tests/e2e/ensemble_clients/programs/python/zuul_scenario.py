"""Tree caches on recursive watches, a lock, and 3 MB in shards stay through failovers. See `Program.play`."""

import os
import sys
import time
import types

from zuul.zk import ZooKeeperClient, sharding
from zuul.zk.cache import ZuulTreeCache
from zuul.zk.components import COMPONENT_REGISTRY
from zuul.zk.locks import SessionAwareLock

JOBS = [f"/jobs/{number}" for number in range(10)]


class Cache(ZuulTreeCache):
    def parsePath(self, path):
        return path, True, None

    def objectFromRaw(self, key, data, stat):
        return types.SimpleNamespace(data=data, _zstat=stat)

    def updateFromRaw(self, found, key, data, stat):
        found.data, found._zstat = data, stat

    def wait_until_all_are(self, wanted: bytes) -> None:
        deadline = time.monotonic() + 120
        while (found := [one.data for one in list(self._cached_objects.values())]) != [wanted] * len(JOBS):
            assert time.monotonic() < deadline, found
            time.sleep(0.1)


clients = [ZooKeeperClient(sys.argv[1], False, 120, "client.pem", "client.key", "ca.pem") for _ in range(4)]
for one in clients:
    one.connect()
COMPONENT_REGISTRY.create(clients[0])
writer, caches = clients[0].client, [Cache(one, "/jobs") for one in clients]
lock, blob = SessionAwareLock(writer, "/locks/one"), os.urandom(3_000_000)
assert lock.acquire()
with sharding.BufferedShardWriter(writer, "/blob") as shards:
    shards.write(blob)
for path in JOBS:
    writer.create(path, b"new")

for data in (b"1", b"2", b"3"):
    input("failover\n")
    for path in JOBS:
        writer.retry(writer.set, path, data)
    for cache in caches:
        cache.wait_until_all_are(data)

with sharding.BufferedShardReader(clients[1].client, "/blob") as shards:
    assert shards.read() == blob
assert lock.is_still_valid()
assert all(one.cap_watched_event_zxid for one in clients), "watch events have no zxid"
print("passed", flush=True)
