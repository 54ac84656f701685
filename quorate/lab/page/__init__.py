"""Implements the web UI of `quorate lab`, the interactive consensus lessons: its routes, static export and scripts."""
