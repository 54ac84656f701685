"""Seeds and planted bugs for the simulator in `lab/sim`. `python -m tests.sim --seed N` replays one world."""
