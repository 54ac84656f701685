"""Six members of a group and a lock stay through failovers. See `Program.play`."""

import sys
import time

from tooz import coordination

SESSION_TIMEOUT_S = 10

url = f"kazoo://{sys.argv[1]}?timeout={SESSION_TIMEOUT_S}&use_ssl=true&ca=ca.pem&certfile=client.pem&keyfile=client.key"
members = [coordination.get_coordinator(url, b"member-%d" % number) for number in range(6)]
for member in members:
    member.start(start_heart=True)
    member.join_group_create(b"workers")
holder, rival = members[:2]
lock = holder.get_lock(b"job")
assert lock.acquire()

for _ in range(3):
    input("failover\n")
time.sleep(1.5 * SESSION_TIMEOUT_S)  # a session that was not resumed has expired by then

assert len(rival.get_members(b"workers").get()) == 6
assert not rival.get_lock(b"job").acquire(blocking=False)
holder.stop()
assert rival.get_lock(b"job").acquire(blocking=120)
print("passed", flush=True)
