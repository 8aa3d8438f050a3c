# Fencing policy.
