"""The implementation of the public Python API. Only the names in `quorate.__all__` are stable."""

import quorate._aliases  # noqa: F401
