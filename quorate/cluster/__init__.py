"""Contains the cluster client code that the metadata change feed and the CLI share: client settings, requests to
single nodes, leader discovery, and reading the metadata log.
"""
