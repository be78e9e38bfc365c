"""`GET /docs`: the routes for people to read and try, drawn from `/openapi.json` by a script of its own."""

from fastapi import APIRouter

from wolfscale.api.services import Services
from wolfscale.api.serving.pages import page_routes

_PATHS = {"index.html": "/docs", "docs.css": "/docs/docs.css", "docs.js": "/docs/docs.js"}


def router(_services: Services) -> APIRouter:
    """The page's files."""
    return page_routes("docs", _PATHS)
