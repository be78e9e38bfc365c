"""A node passes messages to its child processes as JSON, with paths as strings."""

import os
from pathlib import Path
from typing import Any

import msgspec


def encoded(message: msgspec.Struct) -> bytes:
    """Encode a message as JSON without line breaks."""
    return msgspec.json.encode(message, enc_hook=os.fspath)


def decoded[Message: msgspec.Struct](text: bytes, kind: type[Message]) -> Message:
    """Decode a message from the JSON that `encoded` produced."""
    return msgspec.json.decode(text, type=kind, dec_hook=_path)


def _path(_kind: type, value: Any) -> Path:
    """Decode a `Path`, the only type in these messages that msgspec does not support itself."""
    return Path(value)
