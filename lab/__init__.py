"""The lab: simulated clusters that run the production code from one seed, and the lessons made of them."""
