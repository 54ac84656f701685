"""Implements the lab, an interactive course on consensus in the browser. Its Raft lessons run `quorate.sim`.

protocols/  the small protocols that lessons compare with Raft
models/     the systems that lessons run
lessons/    a file for each lesson
page/       its routes, HTML, CSS and JavaScript
"""
