"""Seeds and planted bugs for the simulator in `quorate/sim`. `python -m tests.sim --seed N` replays one world."""
