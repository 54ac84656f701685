"""`quorate storage random-uuid`: generates a UUID."""

import random

from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.metadata.ids import random_uuid, uuid_to_text


@offline_command
def random_id(printer: Printer) -> None:
    """Generates a random UUID."""
    text = uuid_to_text(random_uuid(random.SystemRandom()))
    printer.show({"uuid": text}, text)
