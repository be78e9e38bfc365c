"""This package handles a client's login, from the greeting to the OK, and COM_CHANGE_USER."""
