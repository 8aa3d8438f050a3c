// What a member needs of PostgreSQL's parameters. The command line writes them into the user's
// postgresql.conf, and the server takes them as defaults in case that file is replaced.
#pragma once

namespace pgquorum::identity {

// Lowest values that hold a full cluster (16 members) and its workers. Higher ones stay.
struct Minimum {
  const char* name;
  long value;
  const char* reason;
};
inline constexpr Minimum kMinimums[] = {
    {"max_wal_senders", 20, "a sender for every member, base backups and rewinds"},
    {"max_replication_slots", 20, "a slot for every member"},
    {"max_worker_processes", 16, "pgquorum's workers beside parallel query"},
};

// WAL back to the last common checkpoint must still exist when an old primary is rewound.
inline constexpr char kWalKeepSize[] = "512MB";
inline constexpr char kStatusInterval[] = "1s";

}  // namespace pgquorum::identity
