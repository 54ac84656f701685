"""Apache Kafka's own brokers, with data, leave ZooKeeper by `quorate migrate offline`.

Seeds 0 to 11 together cover every cluster property that the generator varies.
"""
