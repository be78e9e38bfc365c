"""This package keeps `build_registry` at its documented place."""
