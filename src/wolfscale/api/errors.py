"""The HTTP server and the HTTP client raise these errors."""

from pathlib import Path

from wolfscale.errors import WolfScaleError


class ApiError(WolfScaleError):
    """All errors of the HTTP API derive from this class."""


class ApiBindError(ApiError):
    """The node cannot listen on its HTTP address.

    Attributes:
        address: the configured `host:port`.
    """

    def __init__(self, address: str, why: str) -> None:
        self.address = address
        super().__init__(
            f"cannot serve HTTP on {address}: {why}; set bind_address in [api] to an address that is free, "
            "or enabled = false"
        )


class NodeUnreachableError(ApiError):
    """No node responded at an endpoint.

    Attributes:
        endpoint: the requested address, as a URL.
    """

    def __init__(self, endpoint: str, why: str) -> None:
        self.endpoint = endpoint
        super().__init__(f"no response from {endpoint}: {why}")


class CertificateNotTrustedError(NodeUnreachableError):
    """The certificate of an https endpoint comes from an unknown CA, or is for another name."""


class CertificateExpiredError(CertificateNotTrustedError):
    """The certificate of an https endpoint has expired."""


class EndpointInvalidError(NodeUnreachableError):
    """The given endpoint is not a valid http or https address."""

    def __init__(self, endpoint: str) -> None:
        super().__init__(endpoint, "it is not a valid address: write http://HOST:PORT or https://HOST:PORT")


class AuthorityInvalidError(ApiError):
    """The CA file for verifying a node's certificate holds no usable certificate."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"{path} holds no certificate in PEM format")


class NodeAnswerError(ApiError):
    """An endpoint responded, but not as a WolfScale node does.

    Attributes:
        endpoint: the requested address, as a URL.
    """

    def __init__(self, endpoint: str, why: str) -> None:
        self.endpoint = endpoint
        super().__init__(f"{endpoint} does not respond like a WolfScale node: {why}")


class TokenRefusedError(NodeAnswerError):
    """A node refused a request because its token is missing, unknown or has too small a scope.

    Attributes:
        endpoint: the requested address, as a URL.
        status: the HTTP status: 401, or 403 if the token is known but allows too little.
        reason: the node's own explanation; may be empty.
    """

    def __init__(self, endpoint: str, *, status: int, token_given: bool, reason: str = "") -> None:
        self.status = status
        self.reason = reason
        super().__init__(endpoint, "")
        if not token_given:
            why = "requires a token"
        elif status == 403:
            why = "knows this token, but the token does not allow this request"
        else:
            why = "does not know this token"
        self.args = (f"{endpoint} {why}" + (f" ({reason})" if reason else ""),)


class TokenFileError(ApiError):
    """The file with the operator's tokens cannot be used.

    Attributes:
        path: the token file.
        line: the number of the faulty line, from 1; None if the error concerns the whole file.
    """

    def __init__(self, path: Path, line: int | None, why: str) -> None:
        self.path = path
        self.line = line
        where = f"{path}, line {line}" if line is not None else f"{path}"
        super().__init__(
            f"the token file ([api] tokens_file) {where}: {why}. Each line has a right (monitor, "
            "read, write or admin), a token and perhaps a name; make a token with `openssl rand -hex 20`"
        )
