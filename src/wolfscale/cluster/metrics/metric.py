"""This module defines metrics and the samples that a node's parts supply for them."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from wolfscale.common.reports.histogram import Histogram


class Kind(StrEnum):
    """Each metric has one of these Prometheus types."""

    GAUGE = "gauge"
    COUNTER = "counter"
    """A counter is exposed with the suffix `_total`."""
    HISTOGRAM = "histogram"
    INFO = "info"
    """An info metric is always 1, has its data in its labels, and is exposed with the suffix `_info`."""
    STATES = "stateset"
    """A state set is 1 for the current state and 0 for the others; its label has the metric's name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Metric:
    """A metric is declared by its name, Prometheus type, help text and label names.

    Attributes:
        name: the metric's name, without the suffix that its type adds.
        kind: the Prometheus type.
        meaning: the help text.
        labels: the names of the labels.
    """

    name: str
    kind: Kind
    meaning: str
    labels: tuple[str, ...] = ()

    @property
    def shown_name(self) -> str:
        """Return the metric's name as PromQL queries spell it, including the suffix."""
        suffix = {Kind.COUNTER: "_total", Kind.INFO: "_info"}.get(self.kind, "")
        return self.name + suffix


Value = float | Histogram | Mapping[str, bool] | Mapping[str, str]
"""A sample's value is a number, a histogram, a flag for each state of a set, or an info metric's labels."""


@dataclass(frozen=True, slots=True)
class Sample:
    """A sample is the value of a metric for one set of labels.

    Attributes:
        metric: the metric that is sampled.
        value: the metric's current value.
        labels: the label values, in the order of the metric's label names.
    """

    metric: Metric
    value: Value
    labels: tuple[str, ...] = ()


Samples = Iterator[Sample]


def gauge(name: str, meaning: str, *labels: str) -> Metric:
    """Declare a metric whose value can go up and down."""
    return Metric(name=f"wolfscale_{name}", kind=Kind.GAUGE, meaning=meaning, labels=labels)


def counter(name: str, meaning: str, *labels: str) -> Metric:
    """Declare a metric that starts at 0 when the node starts, and only increases."""
    return Metric(name=f"wolfscale_{name}", kind=Kind.COUNTER, meaning=meaning, labels=labels)


def histogram(name: str, meaning: str) -> Metric:
    """Declare a metric that records a distribution of values."""
    return Metric(name=f"wolfscale_{name}", kind=Kind.HISTOGRAM, meaning=meaning)


def info(name: str, meaning: str) -> Metric:
    """Declare a metric that reports non-numeric facts in its labels."""
    return Metric(name=f"wolfscale_{name}", kind=Kind.INFO, meaning=meaning)


def states(name: str, meaning: str) -> Metric:
    """Declare a metric that reports which one of several states is current."""
    return Metric(name=f"wolfscale_{name}", kind=Kind.STATES, meaning=meaning)
