pgquorum_pure_library(pgquorum_fusion_storage
  backup.cpp cache.cpp cache_write.cpp double_write.cpp format.cpp frame_access.cpp recovery.cpp redo_hold.cpp redo_log.cpp
  locations.cpp mount_options.cpp mount_probe.cpp redo_reader.cpp redo_record.cpp segment_copy.cpp segment_store.cpp storage.cpp votes.cpp
  retained_grants.cpp damage.cpp outage.cpp repair.cpp
  LIBS pgquorum_fusion_page pgquorum_cachefusion pgquorum_base_storage pgquorum_base)

pgquorum_test(fusion_storage_test
  test/backup_test.cpp test/cache_test.cpp test/crash_test.cpp test/format_test.cpp test/progress_test.cpp test/mount_probe_test.cpp
  test/locations_test.cpp test/mount_options_test.cpp test/recovery_test.cpp test/redo_test.cpp test/release_formats_test.cpp test/votes_test.cpp
  test/damage_test.cpp test/outage_test.cpp
  TIMEOUT 900  # power is lost at every operation, under sanitizers too
  LIBS pgquorum_fusion_storage pgquorum_base_storage_testing)
