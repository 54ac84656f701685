"""Implements the web UI of `quorate console`: keeps a metadata log's history in memory, serves views of it, and
applies the changes that a user requests.
"""
