"""The counterpart of NumberProducer.java for librdkafka, with the same arguments, input and output."""

import os
import pathlib
import sys
import threading

from confluent_kafka import KafkaError, Message, Producer


def main(properties: str, topic: str) -> None:
    settings = dict(line.split("=", 1) for line in pathlib.Path(properties).read_text().splitlines())
    producer = Producer(settings)
    threading.Thread(target=_poll_forever, args=(producer,), daemon=True).start()
    for line in sys.stdin:
        partition, number = line.split()
        producer.produce(topic, number, settings["client.id"], int(partition), on_delivery=_report)


def _poll_forever(producer: Producer) -> None:
    while True:
        producer.poll(1)


def _report(error: KafkaError | None, message: Message) -> None:
    if error is not None:
        print(error, file=sys.stderr, flush=True)
        os._exit(1)
    print(message.partition(), (message.value() or b"").decode(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
