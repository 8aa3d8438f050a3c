add_subdirectory(alerts)
add_subdirectory(http)
