"""Drops or falsifies each line of one voter's file, and checks that the mistake costs only that voter."""
