# An override for kafka.yaml. The brokers keep their variables, ports, volumes and restart policy.
x-broker: &broker
  image: ${IMAGE}
  command: [broker, start, /etc/quorate/broker.toml]
  configs: [{source: broker, target: /etc/quorate/broker.toml}]
  healthcheck: {disable: true}  # Kafka's image has none

services:
  broker-1: *broker
  broker-2: *broker
  broker-3: *broker

configs:
  broker: {file: broker.toml}
