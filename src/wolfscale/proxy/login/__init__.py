"""A login: from the greeting to the OK, and a change of user."""
