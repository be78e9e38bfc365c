"""Each module defines one group of routes in `router(services)`; `wolfscale.api.app` combines them."""
