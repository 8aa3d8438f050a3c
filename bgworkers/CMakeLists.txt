# Worker mains, a folder each.
add_subdirectory(archive)
add_subdirectory(consensus)
add_subdirectory(gateway)
add_subdirectory(monitor)
add_subdirectory(replication)
