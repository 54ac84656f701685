"""One target under atheris: `python -m tests.fuzz.worker TARGET SECONDS DIRECTORY`.

libFuzzer takes over its process and never returns, so `tests.fuzz` starts one for each target.
"""

import functools
import gc
import json
import os
import random
import resource
import sys
import time
import types
from pathlib import Path
from typing import Final, NoReturn

import atheris
import cbor2
from atheris.instrument_bytecode import patch_code

from tests import SOURCE
from tests.fuzz import findings
from tests.fuzz.campaign import Campaign
from tests.fuzz.target import Target, load

_MAX_INPUT_BYTES: Final = 8 * 1024
_MAX_MEMORY_BYTES: Final = 2 * 1024**3
_GENERATED: Final = {("<string>", "read"), ("<generated unpack>", "unpack")}
"""The file and the name of the functions that `protocol.reading` and `cbor_rows` compile."""
_EXTREMES: Final = (
    *(
        one
        for size in (2, 4, 8)
        for one in (b"\xff" * size, b"\x7f".ljust(size, b"\xff"), b"\x80".ljust(size, b"\0"))
    ),
    *map(
        cbor2.dumps,
        (0, -1, -2, 255, 256, 2**15, 2**31 - 1, -(2**31), 2**63 - 1, None, (), "", b"", bytes(16)),
    ),
    *(b"1e999", b"-1", b"0.5", b"null", b"true", b"[]", b"{}", b'""', b"99999999999", b"\\ud800", b"\\n"),
)
"""As big-endian numbers, in CBOR, and in text."""


def instrument(target: Target) -> None:
    """Instruments the functions that exist now. An import hook would miss the generated ones."""
    sources = tuple(str(SOURCE / source) for source in target.sources)
    patched = functools.cache(lambda _, code: patch_code(code, trace_dataflow=True))
    for function in gc.get_objects():
        if type(function) is types.FunctionType:
            code = function.__code__
            if code.co_filename.startswith(sources) or (code.co_filename, code.co_name) in _GENERATED:
                function.__code__ = patched(id(code), code)


def mutate(target: Target, campaign: Campaign, data: bytes, max_size: int, seed: int) -> bytes:
    """libFuzzer's mutations, extreme values, and long repetitions: they reach the limits of nesting and digits."""
    rng = random.Random(seed)
    if seed % 3 == 0 and campaign.valid:
        data = rng.choice([*campaign.valid.values()])
    if seed % 2 and target.mutate and (changed := target.mutate(data, rng)):
        return changed[:max_size]
    if seed % 4 or len(data) < 2:
        return atheris.Mutate(data, max_size)
    at = rng.randrange(1, len(data))
    if rng.randrange(8) == 0:
        piece = data[at : at + rng.choice((1, 1, 2, 3, 8))]
        return (data[:at] + piece * rng.choice((30, 1100, 5000)) + data[at:])[:max_size]
    value = rng.choice(_EXTREMES)
    return (data[:at] + value + data[at + rng.choice((0, 1, 1, 2, 3, len(value), len(value))) :])[:max_size]


def write_seeds(name: str, target: Target, corpus: Path, scratch: Path) -> None:
    """Also runs each seed, which compiles the readers that it needs."""
    kept = [one for one in findings.read() if one.target == name]
    for index, parser in enumerate(target.parsers):
        seeds = [*parser.seeds()]
        for seed in seeds:
            parser.read(seed, scratch)
            for path in scratch.iterdir():
                path.unlink()
        for number, seed in enumerate([*seeds, *(one.data for one in kept if one.parser == parser.name)]):
            (corpus / f"seed-{parser.name}-{number}").write_bytes(bytes([index]) + seed)


def finish(campaign: Campaign, directory: Path, seconds: float, cpu_seconds: float) -> NoReturn:
    faults = campaign.faults.values()
    (directory / "findings.txt").write_text("".join(finding.text() for finding, _ in faults))
    traces = "".join(f"{finding.title}\n{trace}\n" for finding, trace in faults)
    (directory / "tracebacks.txt").write_text(traces, errors="backslashreplace")
    counts = {"inputs": campaign.inputs, "accepted": campaign.accepted}
    (directory / "counts.json").write_text(json.dumps(counts | {"seconds": seconds, "cpu": cpu_seconds}))
    os._exit(0)


def main(name: str, seconds: float, directory: Path) -> None:
    target, corpus, scratch = load(name), directory / "corpus", directory / "scratch"
    for path in (corpus, scratch):
        path.mkdir(exist_ok=True)
    write_seeds(name, target, corpus, scratch)
    instrument(target)
    gc.freeze()
    resource.setrlimit(resource.RLIMIT_DATA, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
    campaign = Campaign(name, target, scratch)
    began, cpu_began = time.monotonic(), time.process_time()

    def one_input(data: bytes) -> None:
        campaign.run(data)
        if (spent := time.monotonic() - began) >= seconds:
            finish(campaign, directory, spent, time.process_time() - cpu_began)

    options = [f"-max_len={_MAX_INPUT_BYTES}", "-timeout=120", f"-artifact_prefix={directory}/"]
    options.append("-entropic_scale_per_exec_time=1")  # quick inputs get more turns
    atheris.Setup(
        [sys.argv[0], *options, str(corpus)],
        one_input,
        custom_mutator=functools.partial(mutate, target, campaign),
    )
    atheris.Fuzz()


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]), Path(sys.argv[3]))
