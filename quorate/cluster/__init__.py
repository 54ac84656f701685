"""A client's access to a running cluster, which the commands and the library share: client settings for Kafka and
ZooKeeper, requests to single nodes, leader discovery, and reading the metadata log.
"""
