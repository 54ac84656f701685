"""The CPU time of the active controller under the loads that brokers produce.

The sides take turns, in reverse order in every second round. A load ends when every broker has its last record, so its
figure includes the idle cost of that time. A rejected request, a missing record or an election fails the run.

- Each side has three controllers with the features of a new Kafka 4.4 cluster, including eligible leader replicas, and
  `min.insync.replicas=2`. Snapshots and automatic leader balancing are off.
- The partitions have three replicas in three racks, and belong to about 7,000 topics, which is more than Quorate's
  cache of topic ids holds. Most topics have 1 to 12 partitions, and one in five has configs.
- The brokers are simulated: each fetches the log and sends heartbeats, with the request versions and intervals of
  Kafka 4.4. A restarted broker is unregistered first, because Kafka would wait for its session to expire.
- A broker opens its port only after it has registered, as a Kafka broker does. Quorate therefore probes it about every
  5 s, and the run fails if a broker is never probed.
- Kafka has the heap of 1 GiB and the JVM options of `kafka-server-start.sh`, and logs only warnings. It repeats the
  loads until its JIT compilers have been quiet for a minute, or for the time of `--warm-up`. The compilers' CPU time
  counts only in `first-storm`.
- In `cold-start`, the controllers start, and then all brokers at once, with empty metadata logs. The JVMs are new, and
  the brokers have shut down cleanly.
- CPU times come from the kernel's clock for each process, which counts nanoseconds.
"""
