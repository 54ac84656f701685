"""`python -m quorate` is the `quorate` command."""

import sys

from quorate.cli.entry import main

sys.exit(main())
