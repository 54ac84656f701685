"""`quorate broker`: run a broker in this process."""

from quorate.broker.main import run_broker
from quorate.cli.terminal.node_files import load_broker, load_in_zookeeper_mode
from quorate.cli.terminal.options import ConfigArgument, command_group
from quorate.cli.terminal.serving import StopAtEof, serve
from quorate.server.config.files import read
from quorate.server.config.settings import RawSettings
from quorate.server.logs import configure_logs
from quorate.zookeeper_mode.settings import is_zookeeper_mode
lazy from quorate.zookeeper_mode.node import run_zookeeper_node

app = command_group("Run a broker.")


@app.callback()
def _broker() -> None:
    """Run a broker."""


@app.command("start")
def start(config: ConfigArgument, stop_at_eof: StopAtEof = False) -> None:
    """Runs the broker that CONFIG describes.

    Runs until SIGTERM or Ctrl-C, then does a controlled shutdown. A second signal stops the process at once.
    A file with zookeeper.connect and without process.roles describes a broker in ZooKeeper mode.
    """
    raw = read(config)
    if is_zookeeper_mode(raw):
        _start_in_zookeeper_mode(raw, stop_at_eof)
        return
    node = load_broker(raw)
    configure_logs(node)
    serve(lambda stop: run_broker(node, stop=stop), stop_at_eof=stop_at_eof)


def _start_in_zookeeper_mode(raw: RawSettings, stop_at_eof: bool) -> None:
    node = load_in_zookeeper_mode(raw)
    configure_logs(node.broker)
    serve(lambda stop: run_zookeeper_node(node, stop=stop), stop_at_eof=stop_at_eof)
