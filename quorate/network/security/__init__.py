"""TLS and SASL, for clients and servers.

kerberos/  Kerberos authentication, in ZooKeeper's protocol and in Kafka's
"""
