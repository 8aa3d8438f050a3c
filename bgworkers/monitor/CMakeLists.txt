# The monitor worker: notifications.
