"""This module installs WordPress, MediaWiki and a Django site, serves them on loopback, and visits them."""

import contextlib
import http.cookiejar
import os
import shutil
import socket
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench.drivers import CLIENTS
from bench.sysbench import HOST, PASSWORD, USER, Endpoint
from tests.compat.compat_environment import PYTHON
from wolfscale.demo.plan import free_ports

PACKAGES = ("wordpress", "wordpress-theme-twentytwentythree", "mediawiki", "php-cli", "php-mysql")
PHP = (
    *("php", "-d", "allow_url_fopen=0", "-d", "sendmail_path=true"),
    *("-d", "disable_functions=curl_exec,curl_multi_exec,fsockopen,stream_socket_client"),
)
"""These settings leave PHP no way to fetch anything or to send mail."""
MEDIAWIKI = Path("/usr/share/mediawiki")
MEDIAWIKI_SETTINGS = """
$wgDBserver = getenv('BENCH_HOST') . ':' . getenv('BENCH_PORT');
$wgServer = getenv('BENCH_URL');
$wgCacheDirectory = __DIR__ . '/cache';
$wgMainCacheType = CACHE_NONE;
$wgEnableEmail = $wgPingback = $wgUseInstantCommons = false;
$wgRateLimits = [];
"""
START_TIMEOUT_SECONDS = 60


@dataclass(frozen=True, slots=True)
class Page:
    """A page is a request and a text that its response must contain.

    `{number}` in a form's value is new for each request; another name in braces is a cookie's.
    """

    name: str
    path: str
    expected: str
    form: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """A site is an application, whose database has its name in lower case.

    Attributes:
        name: This is the application's name.
        install: This function fills an empty directory and the database, with the environment's variables.
        command: This command serves the site from that directory, at `{address}`.
        log_in: A visitor requests these pages first.
        pages: These pages are measured.
    """

    name: str
    install: Callable[[Path, Mapping[str, str]], None]
    command: Sequence[str]
    log_in: Sequence[Page] = ()
    pages: Sequence[Page]


def _run(directory: Path, environment: Mapping[str, str], *command: str | Path) -> None:
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, check=False)
    if done.returncode != 0:
        output = (done.stdout + done.stderr).decode(errors="replace")
        raise RuntimeError(f"the installation in {directory} failed:\n{output[-1500:]}")


def _install_wordpress(directory: Path, environment: Mapping[str, str]) -> None:
    shutil.copytree("/usr/share/wordpress", directory, dirs_exist_ok=True)
    shutil.copy(CLIENTS / "wordpress_config.php", directory / "wp-config.php")
    _run(directory, environment, *PHP, CLIENTS / "wordpress_install.php")


def _install_mediawiki(directory: Path, environment: Mapping[str, str]) -> None:
    options = [f"--confpath={directory}", f"--dbserver={HOST}:{environment['BENCH_PORT']}", "--scriptpath="]
    options += ["--dbname=mediawiki", f"--dbuser={USER}", f"--dbpass={PASSWORD}", "--pass=of a benchmark"]
    _run(directory, environment, *PHP, MEDIAWIKI / "maintenance/install.php", *options, "Benchmark", "Admin")
    with (directory / "LocalSettings.php").open("a", encoding="utf-8") as file:
        file.write(MEDIAWIKI_SETTINGS)
    articles = [directory / f"Article {number}.txt" for number in range(10)]
    links = "".join(f"== Part {number} ==\nWolves hunt. See [[Article {number}]].\n" for number in range(10))
    for article in articles:
        article.write_text(f"{links}[[Category:Wolves]]", encoding="utf-8")
    _run(directory, environment, *PHP, MEDIAWIKI / "maintenance/importTextFiles.php", "--rc", *articles)
    _run(directory, environment, *PHP, MEDIAWIKI / "maintenance/runJobs.php")


def _install_django(directory: Path, environment: Mapping[str, str]) -> None:
    _run(directory, environment, PYTHON, CLIENTS / "django_site.py", "install")


_CSRF = {"csrfmiddlewaretoken": "{csrftoken}"}
_COMMENT = {"comment_post_ID": "102", "comment": "Remark {number}", "author": "A", "email": "a@example.com"}
_EDIT = {"action": "edit", "title": "Notes", "text": "[[Article 1]] {number}", "token": "+\\"}
SITES = (
    Site(
        name="WordPress",
        install=_install_wordpress,
        command=(*PHP, "-S", "{address}"),
        pages=(
            Page("front page", "/", "Post 30"),
            Page("a post", "/?p=101", "packs of 1."),
            Page("a tag", "/?tag=tag1", "Post 26"),
            Page("search", "/?s=wolves", "Post 30"),
            Page("REST: posts", "/?rest_route=/wp/v2/posts", "Post 30"),
            Page("write a comment", "/wp-comments-post.php", "Remark", _COMMENT),
        ),
    ),
    Site(
        name="MediaWiki",
        install=_install_mediawiki,
        command=(*PHP, "-S", "{address}", "-t", str(MEDIAWIKI)),
        pages=(
            Page("an article", "/index.php?title=Article_1", "Wolves hunt"),
            Page("its history", "/index.php?title=Article_1&action=history", "Revision history"),
            Page("recent changes", "/index.php?title=Special:RecentChanges&limit=10", "Recent changes"),
            Page("search", "/index.php?search=wolves&fulltext=1", "Article 1"),
            Page("save an edit", "/api.php?format=json", "Success", _EDIT),
        ),
    ),
    Site(
        name="Django",
        install=_install_django,
        command=(str(PYTHON), str(CLIENTS / "django_site.py")),
        log_in=(
            Page("the form", "/admin/login/", "Log in"),
            Page(
                "log in",
                "/admin/login/?next=/admin/",
                "Log out",
                {"username": "admin", "password": PASSWORD, **_CSRF},
            ),
        ),
        pages=(
            Page("the admin's index", "/admin/", "Recent actions"),
            Page("list of users", "/admin/auth/user/", "user29"),
            Page("a user's form", "/admin/auth/user/2/change/", "user0"),
            Page("add a group", "/admin/auth/group/add/", "was added", {"name": "Group {number}", **_CSRF}),
        ),
    ),
)


class Visitor:
    """A visitor requests the pages of one web server, and keeps its cookies."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._cookies = http.cookiejar.CookieJar()
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(self._cookies)
        )

    def visit(self, page: Page) -> float:
        """Return the seconds that a page takes, with its redirections.

        Raises:
            RuntimeError: The response lacks the expected text.
        """
        names = {"number": time.time_ns(), **{cookie.name: cookie.value for cookie in self._cookies}}
        form = urllib.parse.urlencode({key: value.format_map(names) for key, value in page.form.items()})
        began = time.perf_counter()
        with self._opener.open(self._url + page.path, form.encode() or None, timeout=120) as response:
            text = response.read().decode()
        if page.expected not in text:
            raise RuntimeError(f"{self._url}{page.path} lacks {page.expected!r}; it ends:\n{text[-1000:]}")
        return time.perf_counter() - began


def _environment(directory: Path, endpoint: Endpoint, url: str) -> dict[str, str]:
    values = {"HOST": HOST, "PORT": str(endpoint.ports[0]), "USER": USER, "PASSWORD": PASSWORD, "URL": url}
    ours = {f"BENCH_{key}": value for key, value in values.items()}
    return {**os.environ, **ours, "MW_CONFIG_FILE": str(directory / "LocalSettings.php")}


def install(site: Site, directory: Path, endpoint: Endpoint) -> None:
    """Create a site's directory and its database."""
    directory.mkdir()
    endpoint.execute(f"CREATE DATABASE {site.name.lower()}")
    site.install(directory, _environment(directory, endpoint, f"http://{HOST}:{free_ports(1)[0]}"))


@contextlib.contextmanager
def serving(site: Site, directory: Path, endpoint: Endpoint) -> Iterator[Visitor]:
    """Run a web server that uses this endpoint's database, and yield a visitor who has logged in."""
    [port] = free_ports(1)
    url = f"http://{HOST}:{port}"
    command = [part.format(address=f"{HOST}:{port}") for part in site.command]
    environment = _environment(directory, endpoint, url)
    with (
        (directory / f"server-{port}.log").open("wb") as log,
        subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log) as server,
    ):
        try:
            _wait_listening(server, port, log.name)
            visitor = Visitor(url)
            for page in site.log_in:
                visitor.visit(page)
            yield visitor
        finally:
            server.kill()


def _wait_listening(server: subprocess.Popen[bytes], port: int, log: str) -> None:
    deadline = time.monotonic() + START_TIMEOUT_SECONDS
    while time.monotonic() < deadline and server.poll() is None:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection((HOST, port)):
            return
        time.sleep(0.1)
    raise RuntimeError(f"the web server does not listen on port {port}; see {log}")
