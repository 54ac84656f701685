"""Prints the result of `quorate storage format --kafka-broker`, which formats a Kafka broker's log directories."""

from quorate.admin.text.wording import plural
from quorate.cli.terminal.output import Printer
from quorate.disks.kafka_disks.kafka_storage import FormattedBroker


def show_formatted_broker(printer: Printer, broker: FormattedBroker, cluster_id: str) -> None:
    """Prints which of the broker's log directories were formatted."""
    documents = [
        {
            "directory": str(directory.path),
            "role": "kafka-broker",
            "node_id": broker.id,
            "cluster_id": cluster_id,
            "directory_id": directory.id,
            "already_formatted": directory.already_formatted,
        }
        for directory in broker.directories
    ]
    fresh = [directory for directory in broker.directories if not directory.already_formatted]
    if fresh:
        text = f"Formatted {plural(len(fresh), 'log directory', 'log directories')} for Kafka broker {broker.id}."
    else:
        text = f"All directories of Kafka broker {broker.id} are already formatted; nothing was changed."
    printer.show({"directories": documents}, text)
