# Alert conditions and states.
