# The archive module, which only PostgreSQL's archiver process loads.
if(NOT PGQUORUM_PURE_ONLY)
  pgquorum_pg_module(pgquorum_archive archiver_process.cpp module.cpp segment_file.cpp user_archiver.cpp
                     LIBS pgquorum_shmem pgquorum_identity pgquorum_base pq)
endif()
