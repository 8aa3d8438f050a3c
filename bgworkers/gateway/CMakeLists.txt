# The gateway worker: HTTP.
