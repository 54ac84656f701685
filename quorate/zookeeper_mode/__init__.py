"""Implements ZooKeeper mode, in which the metadata is stored in ZooKeeper and the brokers elect one of themselves
as the controller. To be deleted when ZooKeeper support ends.

    client -> broker -> Envelope, reads too -> the broker that is the controller
                                                 | request + image -> the quorum's handlers -> records
                                                 v
                 multi: check(/controller_epoch), znodes -> ZooKeeper -> new image -> response

A broker has no image, so the controller responds to all requests on behalf of the broker that received them.
"""
