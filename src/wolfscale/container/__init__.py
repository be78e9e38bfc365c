"""This package starts a node in a container, with a configuration from environment variables.

It also manages the directory that several nodes share. The package knows the image's layout
(docker/Dockerfile), and ends by replacing its process with `wolfscale start`, so only the probes run
beside the node. It calls other nodes only to learn whether a cluster exists, and to remove members.
"""
