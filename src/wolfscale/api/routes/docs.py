"""`GET /docs` serves a page on which people read and try the routes; its script renders `/openapi.json`."""

from fastapi import APIRouter

from wolfscale.api.services import Services
from wolfscale.api.serving.pages import page_routes

_PATHS = {"index.html": "/docs", "docs.css": "/docs/docs.css", "docs.js": "/docs/docs.js"}


def router(_services: Services) -> APIRouter:
    """Return the routes for the files of the API documentation page."""
    return page_routes("docs", _PATHS)
