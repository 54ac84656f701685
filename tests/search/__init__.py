"""An exhaustive search of the states of three real `RaftCore`s. tests/README.md says what it covers.

- `objects`     copies a core, and reduces it to a canonical form
- `process`     one core with its disk, and the events that it can get
- `voters`      the distinct states of one process; each step between them is computed once
- `models`      the faults and bounds of a search, and the moves that they allow
- `invariants`  what must hold in each model
- `search`      the breadth-first search, and its report
"""
