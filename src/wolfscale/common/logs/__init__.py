"""WolfScale logs one line per event, as text or JSON, and removes secrets from every line.

Code logs an event as a fixed message with named fields:

    log = logs.logger(__name__)
    log.info("leader elected", term=7, leader="node-2")

Records that other libraries write through the standard `logging` module get the same two formats.
"""

import datetime
import json
import logging
import re
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from typing import TextIO

from wolfscale.common.logs.output import LogOutput

AUDIT = "wolfscale.audit"
"""The events of this logger are written at every log level."""
HIDDEN = "[hidden]"
DROPPED = "log lines were dropped here, because the output did not take them"
_SECRET_FIELD = re.compile(
    r"(^|_)(password|passwd|secret|token|private_key|credentials?)($|_)", re.IGNORECASE
)
_PLAIN_VALUE = re.compile(r"[^\s\"'=\\]+")
_FIELDS = "wolfscale_fields"
_TIMES = "times"
# Hiding shorter strings would mangle ordinary words, and the gaps would reveal the secret.
_MIN_HIDDEN_LENGTH = 4


class LogFormat(StrEnum):
    """A log line is formatted either as text or as JSON."""

    TEXT = "text"
    JSON = "json"


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedEvent:
    """A logged event holds the content of one log line, with secrets removed.

    Attributes:
        time: the event's time in seconds since 1970.
        level: the event's level, as in `logging`.
        logger: the name of the module's logger.
        template: the message before its arguments were inserted, which is equal for all events of a kind.
        text: the complete message.
        fields: the event's fields as strings.
    """

    time: float
    level: int
    logger: str
    template: str
    text: str
    fields: Mapping[str, str]


class EventLogger:
    """An event logger logs events with fields under one name; it is cheap to create and thread-safe."""

    __slots__ = ("_logger",)

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger

    def debug(self, event: str, /, **fields: object) -> None:
        """Log a detail for debugging, which is not shown by default."""
        self._log(logging.DEBUG, event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        """Log an event that an operator may want to find later."""
        self._log(logging.INFO, event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        """Log a problem that an operator should check, although the node continues by itself."""
        self._log(logging.WARNING, event, fields)

    def error(self, event: str, /, *, error: BaseException | None = None, **fields: object) -> None:
        """Log a failure, with the type, message and traceback of `error` if it is given."""
        self._log(logging.ERROR, event, fields, error)

    def _log(
        self, level: int, event: str, fields: Mapping[str, object], error: BaseException | None = None
    ) -> None:
        if self._logger.isEnabledFor(level):
            self._logger.log(level, "%s", event, extra={_FIELDS: fields}, exc_info=error)


class Repetition:
    """This rate limiter logs a repeated event's first occurrence, and then one line a minute with a count.

    An operation that is retried every second would otherwise flood the log. The count appears in a line's
    `times` field, which is omitted when it is 1.

    Args:
        quiet_seconds: the minimum interval between two lines for the same event.
        clock: a monotonic clock in seconds.
    """

    def __init__(self, quiet_seconds: float = 60.0, clock: Callable[[], float] = time.monotonic) -> None:
        self._quiet_seconds = quiet_seconds
        self._clock = clock
        self._last: object = None
        self._written_at = 0.0
        self._times = 0

    def times(self, event: object) -> int:
        """Count an occurrence; return the event's count since its last line, or 0 if no line is due.

        An event that differs from the previous event is always logged.
        """
        now = self._clock()
        if event != self._last:
            self._last, self._times = event, 0
        elif now - self._written_at < self._quiet_seconds:
            self._times += 1
            return 0
        times, self._times, self._written_at = self._times + 1, 0, now
        return times


class _RefusedByTheSystem(logging.Filter):
    """This filter throttles the error that trio logs ten times a second while `accept` lacks resources."""

    def __init__(self) -> None:
        super().__init__()
        self._repetition = Repetition()

    def filter(self, record: logging.LogRecord) -> bool:
        error = record.exc_info[1] if record.exc_info else None
        if not isinstance(error, OSError):
            return True
        times = self._repetition.times(error.errno)
        record.msg, record.args, record.exc_info = "%s", (REFUSED_BY_THE_SYSTEM,), None
        setattr(record, _FIELDS, {"reason": error.strerror, _TIMES: times})
        return times > 0


REFUSED_BY_THE_SYSTEM = (
    "new connections have to wait: allow the process more open files (LimitNOFILE= in a unit, `ulimit -n` in "
    "a shell), or free some memory"
)
_refused_by_the_system = _RefusedByTheSystem()


def logger(name: str) -> EventLogger:
    """Return the event logger for a module; pass `__name__`."""
    return EventLogger(logging.getLogger(name))


def configure(
    *,
    format: LogFormat = LogFormat.TEXT,
    level: int = logging.INFO,
    stream: TextIO | None = None,
    secrets: Iterable[str] = (),
) -> None:
    """Send all log events of the process to one stream, replacing any earlier configuration.

    Args:
        format: text for people, JSON for machines.
        level: the lowest level that is logged.
        stream: the output stream, which must not block; by default a thread writes to standard error.
        secrets: strings that must not appear in any line, not even within a message or an error.
    """
    handler: logging.Handler
    if stream is None and sys.__stderr__ is not None and sys.stderr is sys.__stderr__:
        handler = LogOutput(sys.stderr.fileno(), _dropped)
        logging.captureWarnings(True)
    else:
        handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(_EventFormatter(format, secrets))
    handler.addFilter(lambda record: record.levelno >= level or record.name == AUDIT)
    logging.getLogger(AUDIT).setLevel(logging.INFO)
    logging.getLogger("trio.serve_listeners").addFilter(_refused_by_the_system)
    root = logging.getLogger()
    for old in list(root.handlers):
        if isinstance(old.formatter, _EventFormatter) and not isinstance(old, _Subscription):
            root.removeHandler(old)
            old.close()
    root.addHandler(handler)
    root.setLevel(level)


def _dropped(lines: int) -> logging.LogRecord:
    record = logging.LogRecord("wolfscale.logs", logging.WARNING, "", 0, DROPPED, None, None)
    setattr(record, _FIELDS, {"lines": lines})
    return record


def flush() -> None:
    """Block until the queued lines are written, or the output hangs; an ordinary exit does this itself."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, LogOutput):
            handler.flush()


def current_format() -> LogFormat:
    """Return the log format that was passed to `configure`, or text if it has not been called."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, _EventFormatter):
            return handler.formatter.line_format
    return LogFormat.TEXT


def current_level() -> int:
    """Return the log level that was passed to `configure`."""
    return logging.getLogger().level


def hide(*secrets: str) -> None:
    """Hide more secrets from every log line, such as those read or derived after `configure`."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, _EventFormatter):
            handler.formatter.hide(secrets)


@contextmanager
def subscription(
    receive: Callable[[LoggedEvent], None], *, under: str = "wolfscale", level: int = logging.INFO
) -> Iterator[None]:
    """Pass every log event to `receive` while the context lasts, with secrets hidden as in log lines.

    Args:
        receive: the callback, which runs in the logging thread; it must be quick and must not log.
        under: the name of the logger whose events, including its descendants' events, are passed.
        level: the lowest level that is passed.
    """
    formatter = _EventFormatter(LogFormat.TEXT, ())
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, _EventFormatter):
            formatter.hide(handler.formatter.hidden)
    handler = _Subscription(receive, under, level)
    handler.setFormatter(formatter)
    root, source = logging.getLogger(), logging.getLogger(under)
    level_before = source.level
    # The output handler keeps its own level, which may be higher than the subscription's.
    source.setLevel(min(level, source.getEffectiveLevel()))
    root.addHandler(handler)
    try:
        yield
    finally:
        root.removeHandler(handler)
        source.setLevel(level_before)


class _Subscription(logging.Handler):
    def __init__(self, receive: Callable[[LoggedEvent], None], under: str, level: int) -> None:
        super().__init__(level)
        self.addFilter(logging.Filter(under))
        self._receive = receive

    def emit(self, record: logging.LogRecord) -> None:
        if isinstance(self.formatter, _EventFormatter):
            self._receive(self.formatter.event(record))


class _EventFormatter(logging.Formatter):
    """The formatter renders a log record as one line, without secrets."""

    def __init__(self, format: LogFormat, secrets: Iterable[str]) -> None:
        super().__init__()
        self.line_format = format
        self._texts: frozenset[str] = frozenset()
        self._secrets: re.Pattern[str] | None = None
        self.hide(secrets)

    @property
    def hidden(self) -> frozenset[str]:
        """Return the secret strings that the formatter hides."""
        return self._texts

    def hide(self, secrets: Iterable[str]) -> None:
        """Hide these secrets too, except for strings of fewer than four characters."""
        self._texts |= {text for text in secrets if len(text) >= _MIN_HIDDEN_LENGTH}
        longest_first = sorted(self._texts, key=len, reverse=True)
        self._secrets = re.compile("|".join(map(re.escape, longest_first))) if longest_first else None

    def event(self, record: logging.LogRecord) -> LoggedEvent:
        """Convert a log record to a `LoggedEvent` without secrets."""
        text = record.getMessage()
        # `EventLogger` passes the message as an argument, so that a % in it has no special meaning.
        template = text if record.msg == "%s" else str(record.msg)
        fields = {name: self._clean(str(value)) for name, value in _fields_of(record).items()}
        return LoggedEvent(
            time=record.created,
            level=record.levelno,
            logger=record.name,
            template=template,
            text=self._clean(text),
            fields=fields,
        )

    def format(self, record: logging.LogRecord) -> str:
        event = record.getMessage()
        fields = _fields_of(record)
        if record.exc_info and record.exc_info[1] is not None:
            fields.update(_error_fields(record.exc_info[1]))
        if self.line_format is LogFormat.JSON:
            return self._json(record, event, fields)
        return self._text(record, event, fields)

    def _clean(self, value: str) -> str:
        return value if self._secrets is None else self._secrets.sub(HIDDEN, value)

    def _json(self, record: logging.LogRecord, event: str, fields: Mapping[str, object]) -> str:
        line = {
            "time": _time(record, datetime.UTC),
            "level": record.levelname.lower(),
            "logger": record.name,
            "event": self._clean(event),
        }
        for name, value in fields.items():
            key = f"{name}_" if name in line else name
            line[key] = value if isinstance(value, int | float | bool | None) else self._clean(str(value))  # type: ignore[assignment]
        return json.dumps(line, ensure_ascii=False)

    def _text(self, record: logging.LogRecord, event: str, fields: Mapping[str, object]) -> str:
        parts = [
            _time(record, None),
            f"{record.levelname.lower():7}",
            f"{record.name.removeprefix('wolfscale.')}:",
            _one_line(self._clean(event)),
        ]
        parts += [f"{name}={_quoted(self._clean(_word(value)))}" for name, value in fields.items()]
        return " ".join(parts)


def _word(value: object) -> str:
    """Format a value for a text line, spelling booleans as JSON does and None as `none`."""
    if value is None:
        return "none"
    return str(value).lower() if isinstance(value, bool) else str(value)


def _fields_of(record: logging.LogRecord) -> dict[str, object]:
    return {
        name: HIDDEN if _SECRET_FIELD.search(name) else value
        for name, value in getattr(record, _FIELDS, {}).items()
        if not (name == _TIMES and value == 1)
    }


def _error_fields(error: BaseException) -> dict[str, object]:
    fields: dict[str, object] = {"error": f"{type(error).__name__}: {error}"}
    # `extract_tb` would read the source files.
    frames = [(frame.f_code, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    if frames:
        fields["traceback"] = " < ".join(
            f"{code.co_name} ({code.co_filename.rpartition('/')[2]}:{line})"
            for code, line in reversed(frames)
        )
    if isinstance(error, BaseExceptionGroup):
        fields["errors"] = "; ".join(f"{type(inner).__name__}: {inner}" for inner in error.exceptions)
    return fields


def _time(record: logging.LogRecord, zone: datetime.tzinfo | None) -> str:
    moment = datetime.datetime.fromtimestamp(record.created, datetime.UTC).astimezone(zone)
    return moment.isoformat(timespec="milliseconds")


def _one_line(text: str) -> str:
    return text if text.isprintable() else text.encode("unicode_escape").decode("ascii")


def _quoted(value: str) -> str:
    return (
        value
        if _PLAIN_VALUE.fullmatch(value) and value.isprintable()
        else json.dumps(value, ensure_ascii=False)
    )
