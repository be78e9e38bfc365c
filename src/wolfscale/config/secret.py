"""A node finds the cluster secret in its configuration, environment or data directory, or creates it."""

import contextlib
import os
import secrets
from collections.abc import Mapping
from pathlib import Path

from wolfscale.config.errors import SecretMissingError
from wolfscale.config.expand import variable
from wolfscale.config.models import MINIMUM_SECRET_CHARACTERS, Config
from wolfscale.host.durability import create_file
from wolfscale.host.text_files import OtherEncoding, read_typed

SECRET_VARIABLE = "WOLFSCALE_SECRET"


def secret_path(config: Config) -> Path:
    """Return the file in the data directory that holds the cluster secret if none is configured."""
    return config.data_dir / "cluster-secret"


def find_secret(config: Config, environment: Mapping[str, str] | None = None) -> bytes:
    """Return the cluster secret from the configuration, `WOLFSCALE_SECRET` or the data directory, in order.

    Raises:
        SecretMissingError: the secret is missing or too short; the reason says what to copy or set.
    """
    if config.cluster.secret is not None:
        return config.cluster.secret.get_secret_value().encode()
    path = secret_path(config)
    text = (os.environ if environment is None else environment).get(SECRET_VARIABLE)
    source = SECRET_VARIABLE
    if text is not None:
        text = variable(text)
    else:
        source = str(path)
        try:
            text = read_typed(path).strip()
        except FileNotFoundError:
            raise SecretMissingError(
                "cluster.secret",
                None,
                "this node does not know the cluster's secret: copy the file cluster-secret from the data "
                f"directory of the node that was started with --bootstrap to {path} (mode 0600), or set "
                f"cluster.secret_file, or the variable {SECRET_VARIABLE}; start with --bootstrap only to "
                "make a new cluster",
            ) from None
        except OSError as error:
            raise SecretMissingError(
                "cluster.secret", None, f"{path} cannot be read: {error.strerror}"
            ) from error
        except OtherEncoding as error:
            raise SecretMissingError("cluster.secret", None, f"{path} {error.reason}") from error
    if len(text) < MINIMUM_SECRET_CHARACTERS:
        raise SecretMissingError(
            "cluster.secret", None, f"{source} holds fewer than {MINIMUM_SECRET_CHARACTERS} characters"
        )
    return text.encode()


def previous_secret(config: Config, secret: bytes) -> bytes | None:
    """Return the secret that `secret` replaces and that is still valid, or None if there is none."""
    given = config.cluster.previous_secret
    previous = None if given is None else given.get_secret_value().encode()
    return None if previous == secret else previous


def make_secret(config: Config) -> bytes:
    """Return the cluster secret for a bootstrapping node, and create the secret file if none exists.

    A new file has mode 0600 and is synced. An existing file is never overwritten.

    Raises:
        SecretMissingError: the existing secret cannot be used.
        OSError: the file cannot be written.
    """
    with contextlib.suppress(SecretMissingError):
        return find_secret(config)
    path = secret_path(config)
    if path.exists():
        return find_secret(config)
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        create_file(path, secrets.token_hex(32).encode() + b"\n", mode=0o600)
    return find_secret(config)
