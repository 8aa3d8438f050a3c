# Measurements and the health score.
