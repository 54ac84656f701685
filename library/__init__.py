"""What `import quorate` offers. The public names stand in one list, `quorate.__all__`; these modules may change."""
