"""These modules generate pages of the manual for `wolfscale reference`."""
