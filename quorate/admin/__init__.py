"""Queries and changes a running cluster, and parses and formats the text that goes in and out.

client/  requests to a running cluster: the session, profiles, the status, and a command's impact
text/    parses option values and input files, and formats tables, records and settings
"""
