"""The image's entry point runs this module, as `python -m wolfscale.container`."""

from wolfscale.container.entrypoint import main

main()
