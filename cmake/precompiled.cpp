// Carries a precompiled header (rooms.cmake); it has no code of its own.
