# The archive module, which PostgreSQL's archiver process or the archive worker loads.
if(NOT PGQUORUM_PURE_ONLY)
  pgquorum_pg_module(pgquorum_archive archiver_process.cpp module.cpp repository_push.cpp segment_file.cpp user_archiver.cpp
                     LIBS pgquorum_process pgquorum_backup pgquorum_shmem pgquorum_identity pgquorum_base pgquorum_remote)
endif()
