"""The leader gives these orders in its notice, and the proxies of all members obey them."""
