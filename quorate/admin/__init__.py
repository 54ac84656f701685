"""Queries and changes a running cluster (`client`), and parses and formats the text that goes in and out (`text`)."""
