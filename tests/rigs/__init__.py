"""What several suites share: servers, clients, runners of commands and small tools.

cluster, nodes          a cluster whose controllers and brokers are Kafka's or Quorate's, with Kafka's tools;
                        `Layout` chooses the nodes, release, level and settings
jvms, Monitored.java    a release's archives, and JVMs that start quickly; Kafka's nodes print their error counters
zookeeper_servers       one server or three from a zoo.cfg, Apache's or Quorate's
zookeeper_client        a ZooKeeper client without retries or pings
zookeeper_requests      the requests that kazoo lacks
commands                a command's exit code and output: `quorate` blocks, `quorate_async` does not, and
                        `call_main` needs no process
secured, pki, odd_certificates, pkcs12_stores, jks_stores, identities
                        settings with credentials, certificates and key stores
issuer                  an OAuth issuer; `tests/ensemble/kdc.py` has a Kerberos realm
cycles                  the reference cycles that an action leaves behind
firewall, namespaces    dropped packets: outages, silent hosts and forgotten connections. Decorate the test with
                        `@in_own_namespace` and `@with_own_mounts`, which need `unshare`, `ip` and `nft`
browser                 Chromium, and servers for pages
waiting, ports, sizes   waits, reserved ports, and the size of the run
fork_server             processes that start cheaply
counting                work, measured in executed lines
unexpected_errors       a failure if a node logs a bug

Two layouts of the cluster are ready to use: `tests/e2e/kafka/kraft.py` has only Kafka's nodes, in one JVM, and
`tests/e2e/kafka/cluster.py` has Kafka's brokers on Quorate's controllers.
"""
