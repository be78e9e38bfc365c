"""This module serves the package's self-contained pages under a strict content security policy."""

import hashlib
from collections.abc import Mapping
from importlib import resources
from typing import Final

from fastapi import APIRouter, Request, Response

_TYPES: Final = {"html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}

# The policy forbids external resources, inline code, strings that become markup, and framing.
POLICY: Final = "; ".join(
    (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    )
)
_HEADERS: Final = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    # Browsers revalidate each time and get 304 while the file is unchanged, so an upgrade shows at once.
    "Cache-Control": "no-cache",
}


class _File:
    """A static file is read once and served from memory with an ETag."""

    def __init__(self, name: str, content: bytes) -> None:
        self._content = content
        self._type = f"{_TYPES[name.rpartition('.')[2]]}; charset=utf-8"
        self._headers = {**_HEADERS, "ETag": f'"{hashlib.sha256(content).hexdigest()[:32]}"'}

    async def respond(self, request: Request) -> Response:
        """Respond with the file, or with 304 if the browser already has this version."""
        wanted = request.headers.get("if-none-match", "").split(",")
        if {self._headers["ETag"], "*"} & {tag.strip().removeprefix("W/") for tag in wanted}:
            return Response(status_code=304, headers=self._headers)
        return Response(self._content, headers=self._headers, media_type=self._type)


def is_page_file(name: str) -> bool:
    """Return whether a file name has the extension of an HTML, CSS, JavaScript or SVG file."""
    return name.rpartition(".")[2] in _TYPES


def page_routes(directory: str, paths: Mapping[str, str]) -> APIRouter:
    """Return the routes that serve the files of a page.

    Args:
        directory: the page's directory within `wolfscale.api`.
        paths: the URL path of each file, by the file's name.
    """
    routes = APIRouter()
    found = resources.files("wolfscale.api").joinpath(directory)
    for name, path in paths.items():
        file = _File(name, found.joinpath(name).read_bytes())
        routes.add_api_route(path, file.respond, methods=["GET"], include_in_schema=False)
    return routes
