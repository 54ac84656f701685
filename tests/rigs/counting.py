"""Measures work in executed lines of Python, which does not depend on the machine's load."""

import sys
from collections.abc import Callable


def lines_executed(work: Callable[[], object]) -> int:
    count = 0

    def trace(frame, event, argument):
        nonlocal count
        count += event == "line"
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(previous)
    return count
