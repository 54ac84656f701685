"""Bootstraps a quorum from empty directories, without `storage format` (docs/bootstrapping.md).

rules      who may create a quorum, and which quorum an empty node joins; shared by controllers and the ensemble
reports    a controller's bootstrap settings, and what it tells its peers
machine    the state machine of a controller that has no log yet
remedies   the steps that let a new cluster start after a mistake
storage    reads that controller's directory, and formats it as the state machine has decided
"""
