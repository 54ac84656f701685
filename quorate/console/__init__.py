"""Implements the web UI of `quorate console`: follows a metadata log, serves views of its history, and applies the
changes that a user requests.

page/  its HTML, CSS and JavaScript
"""
