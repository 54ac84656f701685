"""Durable writes of Quorate, etcd, ZooKeeper and Kafka's controllers in one run. `rounds` describes the method."""
