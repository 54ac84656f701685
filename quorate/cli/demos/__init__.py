"""The demos. Each starts a local cluster, does something to it while a client works, and checks the result.

`failover` is `quorate demo`, which runs `swap` for `--kafka`. `election` is `quorate zookeeper demo`. `migration` is
`quorate migrate demo`, which runs `kafka_migration` for `--kafka`.
"""
