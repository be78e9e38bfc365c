"""These exceptions report a damaged or invalid binary log."""

from wolfscale.errors import WolfScaleError


class BinlogError(WolfScaleError):
    """The bytes are not a binlog event, or the events come in an invalid order."""


class ChecksumMismatch(BinlogError):
    """An event's CRC32 does not match its bytes, which were damaged in transit or on disk.

    Args:
        event_type: the type byte of the event.
        end_position: the offset at which the event ends in its binlog file, according to its header.
    """

    def __init__(self, event_type: int, end_position: int) -> None:
        super().__init__(
            f"the binlog event of type {event_type} that ends at {end_position} does not match its checksum: "
            "check the disk and memory of the machine, and that binlog_checksum is CRC32"
        )
