"""Tests that name each place which a new record, part of the image, secret or API must enter."""
