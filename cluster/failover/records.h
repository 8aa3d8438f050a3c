// Small values that the cluster agrees on and that failover safety does not depend on.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "base/status.h"
#include "cluster/failover/commands.h"

namespace pgquorum::failover {

struct Record {
  std::string value;
  uint64_t version = 0;  // Raft index of the last write
  bool operator==(const Record&) const = default;
};

class RecordStore {
 public:
  using Space = std::map<std::string, Record>;

  static constexpr std::size_t kMaxNameBytes = 128;
  static constexpr std::size_t kMaxRecords = 4096;

  // Changes nothing on an error. 40001: the expected version differs.
  Status Put(const PutRecord& put, uint64_t index);

  const Record* Find(const std::string& space, const std::string& key) const;
  const Space& InSpace(const std::string& space) const;
  std::size_t Count() const;
  bool empty() const { return spaces_.empty(); }
  bool operator==(const RecordStore&) const = default;

 private:
  friend struct StateCodec;

  std::map<std::string, Space> spaces_;  // none is empty
};

}  // namespace pgquorum::failover

#include "base/pure.h"
