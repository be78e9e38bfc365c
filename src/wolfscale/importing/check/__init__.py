"""The check names everything that is in the way of an import, and changes nothing."""
