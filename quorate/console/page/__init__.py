"""The template, styles and scripts of the console."""
