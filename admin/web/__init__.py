"""The base of local pages: a guarded server on loopback, templates, shared CSS and JavaScript."""
