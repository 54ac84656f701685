"""Implements the lab, an interactive course on consensus in the browser, and the deterministic cluster simulator
that both its lessons and the tests run.
"""
