"""`GET /` serves the dashboard, a public page without secrets that fetches `/dashboard/data`."""

from importlib import resources

from fastapi import APIRouter

from wolfscale.api.services import Services
from wolfscale.api.serving.pages import is_page_file, page_routes

_DIRECTORY = "dashboard"
_PAGE = "index.html"


def page_paths() -> dict[str, str]:
    """Return the URL path of each of the dashboard's files, by the file's name."""
    directory = resources.files("wolfscale.api").joinpath(_DIRECTORY)
    names = sorted(file.name for file in directory.iterdir() if is_page_file(file.name))
    return {name: "/" if name == _PAGE else f"/dashboard/assets/{name}" for name in names}


def router(_services: Services) -> APIRouter:
    """Return the routes for the dashboard's files, which are read once."""
    return page_routes(_DIRECTORY, page_paths())
