"""These metrics describe an import; every member has them until it is finished."""

from wolfscale.api.models import ImportStatus
from wolfscale.cluster.metrics.metric import Sample, Samples, gauge

LAG = gauge("import_lag_seconds", "How far the cluster is behind the source.")
STOPPED = gauge("import_stopped", "1 if the import waits for the operator.")

METRICS = (LAG, STOPPED)


def import_samples(status: ImportStatus) -> Samples:
    """Yield the metric samples for an import."""
    if status.lag_seconds is not None:
        yield Sample(LAG, status.lag_seconds)
    yield Sample(STOPPED, status.stopped)
