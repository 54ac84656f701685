# Three Quorate controllers and three Kafka brokers, without TLS. See docs/containers.md.
name: quorate-kafka

x-cluster: &cluster
  CLUSTER_ID: ${CLUSTER_ID:?generate one with quorate storage random-uuid}
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

x-controller: &controller
  image: quorate:0.11.0
  restart: unless-stopped
  stop_grace_period: 45s
  read_only: true

x-controller-environment: &controller-environment
  <<: *cluster
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  # If the cluster has run before and its volumes are lost, see docs/recovery.md.
  # Only the first start may create a quorum: BOOTSTRAP_QUORUM=true docker compose up
  BOOTSTRAP_QUORUM: ${BOOTSTRAP_QUORUM:-false}
  # A new cluster gets the newest feature levels. With an older KAFKA_VERSION, set RELEASE_VERSION to it too.
  QUORATE_BOOTSTRAP_RELEASE_VERSION: ${RELEASE_VERSION:-}

x-broker: &broker
  image: apache/kafka:${KAFKA_VERSION:-4.4.0}
  restart: unless-stopped
  stop_grace_period: 45s
  # Compose then stops the brokers first. Their controlled shutdown needs the controllers.
  depends_on: [controller-1, controller-2, controller-3]

x-broker-environment: &broker-environment
  <<: *cluster
  KAFKA_PROCESS_ROLES: broker
  KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: controller-1:9093,controller-2:9093,controller-3:9093
  KAFKA_LISTENERS: INTERNAL://:9092,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LOG_DIRS: /var/lib/kafka/data

services:
  controller-1:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 1
    volumes: ["controller-1:/var/lib/quorate"]
  controller-2:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 2
    volumes: ["controller-2:/var/lib/quorate"]
  controller-3:
    <<: *controller
    environment:
      <<: *controller-environment
      KAFKA_NODE_ID: 3
    volumes: ["controller-3:/var/lib/quorate"]
  broker-1:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 101
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-1:9092,HOST://127.0.0.1:19092
    ports: ["127.0.0.1:19092:9094"]
    volumes: ["broker-1:/var/lib/kafka/data"]
  broker-2:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 102
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-2:9092,HOST://127.0.0.1:29092
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["broker-2:/var/lib/kafka/data"]
  broker-3:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: 103
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-3:9092,HOST://127.0.0.1:39092
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["broker-3:/var/lib/kafka/data"]

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
