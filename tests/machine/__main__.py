"""`python -m tests.machine`: builds the guest, and runs the tests that need it. It needs Linux on x86-64, and root.

It also needs micromamba, and Debian's qemu-system-x86, qemu-utils, mmdebstrap, e2fsprogs, xfsprogs and buildah.
The part `commands` starts a Kafka controller, so it needs a JDK and Maven too.
The guest is kept in TESTS_GUEST, by default ~/.cache/quorate-tests/guest. Each part runs in its own pytest.
"""

import argparse
import concurrent.futures
import os
import subprocess
import sys
import time

import pytest

from tests import ROOT
from tests.full import worst
from tests.machine.build import build, guest_folder, missing_programs, remove_unused
from tests.machine.guest import saved_state

PARTS = ("engine", "units", "commands", "nodes")
"""The longest comes first."""


def run_part(part: str, keywords: str) -> int:
    began = time.monotonic()
    log = guest_folder() / f"{part}.log"
    print(f"== {part} has started; its output goes to {log}", flush=True)
    command = [sys.executable, "-m", "pytest", "-v", "--durations=5", "-k", keywords, f"tests/machine/{part}"]
    environment = os.environ | {"TESTS_FULL": "1", "TESTS_NO_SKIP": "1"}
    with log.open("w") as output:
        code = subprocess.call(command, cwd=ROOT, env=environment, stdout=output, stderr=output)
    print(f"{log.read_text()}== {part}: exit code {code} after {time.monotonic() - began:.0f} s", flush=True)
    return code


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.machine", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("parts", nargs="*", choices=PARTS, help="the parts to run (default: all)")
    parser.add_argument("-k", default="", metavar="EXPRESSION", help="selects tests, as in pytest")
    parser.add_argument("--jobs", type=int, default=os.process_cpu_count(), help="parts at a time")
    parser.add_argument("--build-only", action="store_true", help="build the guest, and run no test")
    options = parser.parse_args()
    if missing := missing_programs():
        parser.error(f"install {', '.join(missing)}")
    if os.geteuid() != 0:
        parser.error("building the guest needs root")
    began = time.monotonic()
    saved_state(build())
    remove_unused()
    print(f"== the guest is in {guest_folder()}, after {time.monotonic() - began:.0f} s", flush=True)
    if options.build_only:
        return 0
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        codes = list(pool.map(lambda part: run_part(part, options.k), options.parts or PARTS))
    codes = [code for code in codes if code != pytest.ExitCode.NO_TESTS_COLLECTED] or codes
    print(f"== exit code {worst(codes)} after {time.monotonic() - began:.0f} s")
    return worst(codes)


if __name__ == "__main__":
    sys.exit(main())
