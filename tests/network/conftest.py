"""These tests use the helpers of the tests on whole clusters, and the seeds of those with faults."""

import sys
from pathlib import Path

sys.path += [str(Path(__file__).parent.parent / name) for name in ("cluster", "faults")]
