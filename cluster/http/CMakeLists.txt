# HTTP routes.
