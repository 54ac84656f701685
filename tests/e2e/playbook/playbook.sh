#!/bin/bash
# playbook.sh ROLE...: brings the hosts into the state of each role: controller, broker or health_check.
# Like an Ansible playbook, it can run any number of times. `on-host ID COMMAND...` takes the place of ssh.
set -eu

export CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk
export VOTERS=1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093

# Starts a command in the background, unless it is running.
service() {
  local name=$1
  shift
  (flock --nonblock 9 && echo $BASHPID > "$name.pid" && exec "$@") 9> "$name.lock" >> "$name.log" 2>&1 &
}

retry() {
  local output
  until output=$("$@" 2>&1); do
    ((SECONDS < 240)) || { echo "$output"; return 1; }
    sleep 0.5
  done
}

port_is_open() {
  : > "/dev/tcp/$1/$2"
}

controller() {
  cat > controller.properties <<END
process.roles=controller
node.id=$1
controller.quorum.voters=$VOTERS
controller.listener.names=CONTROLLER
listeners=CONTROLLER://:9093
listener.security.protocol.map=CONTROLLER:PLAINTEXT
log.dirs=$PWD/controller
min.insync.replicas=2
${CONTROLLER_CUSTOM_PROPERTIES:-}
END
  kafka-storage.sh format -t=$CLUSTER_ID -c controller.properties --ignore-formatted
  service controller kafka-server-start.sh controller.properties
  retry port_is_open "10.0.0.$1" 9093
}

broker() {
  cat > server.properties <<END
process.roles=broker
node.id=10$1
controller.quorum.voters=$VOTERS
controller.listener.names=CONTROLLER
listeners=BROKER://:9092
advertised.listeners=BROKER://10.0.0.$1:9092
inter.broker.listener.name=BROKER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,BROKER:PLAINTEXT
log.dirs=$PWD/broker
min.insync.replicas=2
offsets.topic.num.partitions=3
log.cleaner.dedupe.buffer.size=2097152
END
  kafka-storage.sh format -t=$CLUSTER_ID -c server.properties --ignore-formatted
  service broker kafka-server-start.sh server.properties
  retry port_is_open "10.0.0.$1" 9092
}

health_check() {
  retry kafka-metadata-quorum.sh --bootstrap-controller "10.0.0.$1:9093" describe --replication
}

export -f service retry port_is_open controller broker health_check
for role in "$@"; do
  tasks=()
  for id in 1 2 3; do
    on-host $id bash -euc "$role $id" &
    tasks+=($!)
  done
  for task in "${tasks[@]}"; do wait "$task"; done
done
