"""A node passes messages to its child processes as JSON, with paths as strings."""

import os
from pathlib import Path
from typing import Any, TypeVar

import msgspec

_Message = TypeVar("_Message", bound=msgspec.Struct)


def encoded(message: msgspec.Struct) -> bytes:
    """Encode a message as JSON without line breaks."""
    return msgspec.json.encode(message, enc_hook=os.fspath)


def decoded(text: bytes, kind: type[_Message]) -> _Message:
    """Decode a message from the JSON that `encoded` produced."""
    return msgspec.json.decode(text, type=kind, dec_hook=_path)


def _path(_kind: type, value: Any) -> Path:
    """Decode a `Path`, the only type in these messages that msgspec does not support itself."""
    return Path(value)
