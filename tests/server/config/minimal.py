"""The smallest valid configurations of a controller and of a broker."""

CONTROLLER = {
    "process.roles": "controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "listeners": "CONTROLLER://one:9093",
    "controller.quorum.bootstrap.servers": "one:9093,two:9093",
    "metadata.log.dir": "data",
}
BROKER = CONTROLLER | {"process.roles": "broker", "node.id": "4", "listeners": "PLAINTEXT://four:9092"}
