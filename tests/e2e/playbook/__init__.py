"""A playbook for Apache Kafka on three hosts, changed only as docs/kafka-configuration.md says.

playbook.sh    the steps of Confluent's cp-ansible as a shell script, with Kafka's commands
hosts          network namespaces on a bridge, and the commands that the playbook finds on them
"""
