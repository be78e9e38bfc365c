"""This package holds what tests of several packages share: servers, clusters, disks and simulators."""
