"""Runs the `quorate` command as `python -m quorate.admin`, which is how `dev` and `demo` start their nodes."""

import sys

from quorate.admin.entry import main

sys.exit(main())
