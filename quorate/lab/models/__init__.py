"""The systems that lessons run, each behind the interface of `lab/model.py`."""
