"""This package decides who belongs to the cluster: identities, joining, promotion and removal."""
