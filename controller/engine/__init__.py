"""The engine of the active controller: its request queue, event processing, uncommitted state and purgatory (pure).

early_fencing/  fences a crashed broker before its session expires
"""
