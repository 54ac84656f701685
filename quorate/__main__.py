"""`python -m quorate` is the `quorate` command."""

import sys

from quorate.admin.entry import main

sys.exit(main())
