"""The composition root builds a node's or a proxy's parts, opens the one nursery, and starts and stops them.

Code belongs here if it joins packages that must not import each other, or starts their processes. What needs
only one package, and those below it, belongs in that package.
"""
