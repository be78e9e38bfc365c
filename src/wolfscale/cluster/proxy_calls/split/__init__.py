"""This package is the node's side of split transactions: it publishes changed tables, and demands locks."""
