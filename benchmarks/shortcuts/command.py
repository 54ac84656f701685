"""python -m benchmarks.shortcuts.command VARIANT ARGUMENT…: the `quorate` command without one shortcut."""

import sys

from benchmarks.shortcuts.variants import applied
from quorate.admin import entry

if __name__ == "__main__":
    entry._block_hypothesis_import()  # as `main` does, but a patch may import kio before it
    with applied(sys.argv.pop(1)):
        sys.exit(entry.main())
