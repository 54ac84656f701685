"""Durable writes of Quorate, etcd, ZooKeeper and Kafka controllers in one run. `rounds` describes the method."""
