"""The audit log: who changed what, from where, and at which offset.

    changes   describes records as changes, without secrets
    lines     turns one request's changes into bounded lines of JSON
    trail     holds a request back until its records are committed, and writes its lines
    file      opens the file, and follows its rotation

The log describes *records*, not requests. So an item that was rejected, only validated or without effect is not in it,
and a filter appears as the ACLs that it deleted.
"""
