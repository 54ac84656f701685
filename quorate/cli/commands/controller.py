"""`quorate controller`: run a controller in this process."""

from quorate.cli.container.earlier_data import check_controller_volumes
from quorate.cli.terminal.node_files import load_controller
from quorate.cli.terminal.options import ConfigArgument, command_group
from quorate.cli.terminal.output import warn
from quorate.cli.terminal.serving import StopAtEof, serve
from quorate.controller.main import run_controller
from quorate.server.logs import configure_logs

app = command_group("Run a controller.")


@app.callback()
def _controller() -> None:
    """Run a controller."""


@app.command("start")
def start(config: ConfigArgument, stop_at_eof: StopAtEof = False) -> None:
    """Runs the controller that CONFIG describes.

    Runs until SIGTERM or Ctrl-C. A leader then resigns before the process exits. A second signal stops it at once.
    """
    node = load_controller(config)
    check_controller_volumes(node, warn)
    configure_logs(node)
    serve(lambda stop: run_controller(node, stop=stop), stop_at_eof=stop_at_eof)
