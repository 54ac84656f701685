"""Measures how long producers stall when a Kafka broker fails, with Quorate and with Kafka controllers.

After the election, two timers of Kafka's replica fetcher can lengthen the stall. Which one does depends on the broker
that applies the election first:

- The follower is late: up to `replica.fetch.wait.max.ms`. It already has a fetch request waiting at the new leader, for
  other partitions, and can add the moved partition only to its next request. A write to one of those partitions ends
  the wait, so this mainly affects clusters with few producers. A producer that waits for the moved partition cannot end
  it, because a broker handles one request per connection at a time.
- The follower is early: `replica.fetch.backoff.ms` or more. The new leader rejects its fetch with UNKNOWN_LEADER_EPOCH,
  and the follower leaves that partition out for the backoff. The logger `kafka.server.ReplicaFetcherThread` shows
  "Remote broker has a smaller leader epoch" at the level DEBUG.

The controller cannot avoid these delays by the order of its responses. Informing the new leader first would prevent the
second, but make the first more likely. Each surviving broker is also both a new leader and a follower, and all read one
metadata log. Taking them in turn would need a wait for each, and a metadata fetch shows only that a broker has received
an election, not that it has applied it.
"""
