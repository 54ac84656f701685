"""`python interrupted.py N WORD…` is `quorate WORD…`, but is killed when it begins its Nth flush."""

import itertools
import os
import signal
import sys
from collections.abc import Callable, Iterator

from quorate.cli.entry import main


def launcher(flush: int) -> tuple[str, ...]:
    return sys.executable, "-P", __file__, str(flush)


def _counted(flush: Callable[[int], None], countdown: Iterator[int]) -> Callable[[int], None]:
    def flush_or_die(descriptor: int) -> None:
        if next(countdown) == 1:
            signal.raise_signal(signal.SIGKILL)
        flush(descriptor)

    return flush_or_die


if __name__ == "__main__":
    _countdown = itertools.count(int(sys.argv.pop(1)), -1)
    for _name in {"fsync", "fdatasync"}.intersection(dir(os)):
        setattr(os, _name, _counted(getattr(os, _name), _countdown))
    sys.exit(main())
