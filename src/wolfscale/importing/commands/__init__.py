"""These modules do the work of the commands of `wolfscale import`."""
