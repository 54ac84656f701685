"""Every command that takes a name or an id has decided what it answers to an unknown one, and gives that answer."""

import json
import string

import pytest

from quorate.testing import ensemble
from quorate.zookeeper.tree_dump import Dump, dump_lines
from tests.cli.command import dev_cluster
from tests.completeness.unknown_names import FAILS, NO_NAMES, NOT_RUN, SUCCEEDS
from tests.disks.directories import Disk
from tests.procedures.recovery.site import Site
from tests.rigs.commands import call_main
from tests.rigs.secured import secured
from tests.rigs.waiting import wait_until
from tests.zookeeper.kafka_znodes.trees import healthy_and
from tools.pages.commands import commands

_COMMANDS = commands()
_SUCCEEDS = {line: text for lines in SUCCEEDS.values() for line, text in lines.items()}
_NOT_RUN = {" ".join(entry.split()) for entries in NOT_RUN.values() for entry in entries.split(";")}
_WHAT_TO_ADD = """\
`quorate {parameter}` may take a name or an id. Add one of these to tests/completeness/unknown_names.py:
  - to FAILS, as a rule: "{example}": "a part of the error message",
    with the other options that the command needs before the last two words, and 999 for a number;
  - the same to SUCCEEDS, under its reason, if exit code 0 is right, as for the filter of a list;
  - "{parameter}" to NOT_RUN, under its reason, if the command looks nothing up by it;
  - its metavar, now "{metavar}", to NO_NAMES, if that always means a number, an address, a file or a fixed choice.
"""


def _parameters(name):
    """Returns the metavar of each parameter that takes a value, by the command's name with that of the parameter."""
    metavars = {}
    for parameter in _COMMANDS[name].params:
        if not (getattr(parameter, "is_flag", False) or parameter.hidden):
            metavar = parameter.metavar or ""
            if parameter.opts[0].startswith("-"):
                metavars[f"{name} {parameter.opts[0]}"] = metavar
            else:
                metavars[f"{name} {metavar.strip('[…]')}"] = metavar.strip("[…]")
    return metavars


def _parameter_of(line):
    """Returns the parameter that gets the last word of the line."""
    name = max((name for name in _COMMANDS if line.startswith(f"{name} ")), key=len)
    parameters, option = _parameters(name), f"{name} {line.split()[-2]}"
    if option in parameters:
        return option
    return next(parameter for parameter in parameters if not parameter.split()[-1].startswith("-"))


def test_every_parameter_that_takes_a_name_has_an_answer():
    decided = {*map(_parameter_of, {**FAILS, **_SUCCEEDS}), *_NOT_RUN}
    advice = []
    for name in _COMMANDS:
        for parameter, metavar in _parameters(name).items():
            is_shared = parameter.endswith(" --profile")  # all commands read it in one place
            if not (parameter in decided or metavar in NO_NAMES or is_shared):
                example = f"{parameter if parameter.split()[-1].startswith('-') else name} absent"
                advice.append(_WHAT_TO_ADD.format(parameter=parameter, example=example, metavar=metavar))

    if advice:
        pytest.fail("\n".join(advice), pytrace=False)


def test_every_exempt_parameter_exists():
    assert _NOT_RUN - {parameter for name in _COMMANDS for parameter in _parameters(name)} == set()


def _plan(topic, partition, broker):
    return {"version": 1, "partitions": [{"topic": topic, "partition": partition, "replicas": [broker]}]}


_FILES = {
    "absent.json": {"version": 1, "topics": [{"topic": "absent"}]},
    "orders.json": {"version": 1, "topics": [{"topic": "orders"}]},
    "absent-election.json": {"partitions": [{"topic": "absent", "partition": 0}]},
    "absent-topic.json": _plan("absent", 0, 101),
    "absent-partition.json": _plan("orders", 9, 101),
    "absent-broker.json": _plan("orders", 0, 999),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Makes a running cluster the default of all commands. It authenticates, because tokens need that."""
    directory = tmp_path_factory.mktemp("names")
    guard = secured("sasl_ssl", directory / "security")
    spec = guard.wanted(controllers=1, brokers=2, controller_settings={"broker.session.timeout.ms": "120000"})
    settings = [f"--set={key}={value}" for key, value in guard.client_settings.items()]
    for name, document in _FILES.items():
        (directory / name).write_text(json.dumps(document))
    with dev_cluster(directory / "cluster", spec) as ready, pytest.MonkeyPatch.context() as patch:
        patch.chdir(directory)
        patch.setenv("XDG_CONFIG_HOME", str(directory))
        call_main("profiles", "create", "live", "--bootstrap", ready["bootstrap"], *settings).checked()
        patch.setenv("QUORATE_PROFILE", "live")
        call_main("topics", "create", "orders", "--replica-assignment", "101").checked()
        for broker in ready["bootstrap"].split(","):
            line = ("topics", "describe", "orders", "--profile", "live", "--bootstrap", broker)
            wait_until(lambda line=line: call_main(*line).code == 0, "a broker lacks the topic")
        yield


@pytest.fixture(scope="module")
def zookeeper():
    with ensemble(members=1) as running:
        yield running.hosts


@pytest.fixture
def dump(tmp_path):
    """The znodes of a healthy Kafka cluster."""
    path = tmp_path / "dump"
    path.write_text("".join(f"{line}\n" for line in dump_lines(Dump(healthy_and({})))))
    return path


@pytest.fixture
def log(tmp_path):
    """A directory with a metadata log."""
    Disk(tmp_path / "log")
    return tmp_path / "log"


@pytest.fixture
def site(tmp_path, capsys):
    return Site(tmp_path, capsys)


@pytest.fixture
def controller(site):
    """The configuration of a controller that is not formatted."""
    return site.controller_config()


@pytest.fixture
def restore(site, controller):
    """The arguments with which `storage restore` succeeds."""
    return " ".join(map(str, (site.backup(), controller, *site.inventories(), "--yes")))


@pytest.fixture
def recover(site, controller):
    """The arguments with which `storage recover` succeeds."""
    words = (site.backup(), "--config", controller, *site.inventories(), "--yes", "--ignore-live-voters")
    return " ".join(map(str, words))


@pytest.fixture
def answer(request, cluster):
    def run_line(line):
        fixtures = {name for _, name, _, _ in string.Formatter().parse(line) if name}
        return call_main(*line.format(**{name: request.getfixturevalue(name) for name in fixtures}).split())

    return run_line


@pytest.mark.e2e
@pytest.mark.parametrize("line", FAILS)
def test_an_unknown_name_is_an_error(answer, line):
    ran = answer(line)

    assert ran.code != 0, ran.transcript
    assert FAILS[line] in ran.output, ran.transcript


@pytest.mark.e2e
@pytest.mark.parametrize("line", _SUCCEEDS)
def test_an_unknown_name_is_accepted_for_a_reason(answer, line):
    ran = answer(line).checked()

    assert _SUCCEEDS[line] in ran.output, ran.transcript
