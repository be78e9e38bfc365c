# One node in one image: WolfScale, and Debian's MariaDB under it. Build it from the repository's root:
#   docker build --file docker/Dockerfile --tag wolfscale .
# docs/containers.md says how to run it.

FROM python:3.14-slim-trixie AS build
WORKDIR /source
# What changes seldom comes first. Every Python package is pinned, and all have wheels: no compiler is needed here either.
COPY pyproject.toml requirements.txt ./
RUN python3 -m venv /opt/wolfscale \
 && python3 -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["project"]["dependencies"], sep="\n")' \
      > dependencies.txt \
 && /opt/wolfscale/bin/pip install --no-cache-dir --disable-pip-version-check \
      --constraint requirements.txt --requirement dependencies.txt
COPY README.md LICENSE ./
COPY src src
RUN /opt/wolfscale/bin/pip install --no-cache-dir --disable-pip-version-check --no-deps . \
 && /opt/wolfscale/bin/pip uninstall --yes --quiet pip

FROM python:3.14-slim-trixie
COPY docker/install-packages /tmp/install-packages
# The package's own data directory and configuration are not used: a node makes its MariaDB's data itself.
RUN /tmp/install-packages tini \
 && rm -rf /tmp/install-packages /var/lib/apt/lists/* /var/lib/mysql /var/log/apt /var/log/dpkg.log \
 && groupadd --gid 7400 wolfscale \
 && useradd --uid 7400 --gid wolfscale --home-dir /var/lib/wolfscale --no-create-home --shell /usr/sbin/nologin wolfscale \
 && install --directory --owner=wolfscale --group=wolfscale --mode=0700 /var/lib/wolfscale /var/lib/wolfscale-cluster \
 && install --directory /etc/wolfscale
COPY --from=build /opt/wolfscale /opt/wolfscale

# A container's log must not lag behind; nothing in the working directory is a Python module; `docker exec` finds
# wolfscale by the path.
ENV PATH=/opt/wolfscale/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONUNBUFFERED=1 \
    PYTHONSAFEPATH=1 \
    PYTHONDONTWRITEBYTECODE=1
USER 7400:7400
# It also holds the configuration that is made from variables; every command in the container finds it there.
WORKDIR /var/lib/wolfscale
VOLUME /var/lib/wolfscale
# MySQL clients, HTTP, the other nodes.
EXPOSE 3307 8080 7400
STOPSIGNAL SIGTERM
# A check takes 40 ms of processor time. A witness is healthy if it responds.
HEALTHCHECK --interval=10s --timeout=6s --start-period=120s --retries=3 \
  CMD ["/opt/wolfscale/bin/python", "-I", "-m", "wolfscale.container.health"]
# tini is process 1: it hands signals on, also those that come before the node listens, and reaps what is left over.
ENTRYPOINT ["/usr/bin/tini", "--", "/opt/wolfscale/bin/python", "-m", "wolfscale.container"]
CMD ["start"]
