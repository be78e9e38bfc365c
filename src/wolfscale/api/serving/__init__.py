"""This package takes HTTP connections, limits and authorizes requests, and serves static pages."""
