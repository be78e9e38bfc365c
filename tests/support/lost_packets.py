"""A network that loses what is sent to one socket, without a change of the machine's network."""

import ctypes
import socket
import struct

import trio

_ATTACH_FILTER = 26
"""SO_ATTACH_FILTER of asm-generic/socket.h, which Python has no name for."""
_TAKE_NOTHING = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
"""A socket filter of one instruction, BPF_RET with 0 bytes."""


def lose_packets(sock: socket.socket | trio.socket.SocketType) -> None:
    """Let nothing arrive at a TCP socket any more: what is sent to it is never acknowledged."""
    program = struct.pack("HP", 1, ctypes.addressof(_TAKE_NOTHING))
    sock.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, program)
