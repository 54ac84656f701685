"""An exact model of ZooKeeper's sessions, against which pipelining clients are judged.

`calls` draws requests and reads responses, and `clients` records what each connection has sent and got. `judge` replays
all writes in the order of their zxids on the plain `tree`, and compares every response and watch event with it.
"""
