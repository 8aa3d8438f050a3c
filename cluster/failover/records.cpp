#include "cluster/failover/records.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

bool IsRecordName(const std::string& name) {
  return !name.empty() && name.size() <= RecordStore::kMaxNameBytes;
}

uint64_t LastWrite(const RecordStore::Space& space) {
  uint64_t index = 0;
  for (const auto& [key, record] : space) {
    index = std::max(index, record.version);
  }
  return index;
}

}  // namespace

Status RecordStore::Put(const PutRecord& put, uint64_t index) {
  if (!IsRecordName(put.space) || !IsRecordName(put.key) || put.value.size() > kMaxTextLength) {
    return Status::Error("22023", "invalid name or value for the cluster state")
        .WithDetail("A name has 1 to " + std::to_string(kMaxNameBytes) +
                    " bytes, a value at most " + std::to_string(kMaxTextLength) + ".");
  }
  const Record* current = Find(put.space, put.key);
  if (put.expected_version && *put.expected_version != (current ? current->version : 0)) {
    return Status::Error("40001", put.space + " \"" + put.key + "\" was changed concurrently")
        .WithHint("Try again.");
  }
  if (put.space_version && LastWrite(InSpace(put.space)) > *put.space_version) {
    return Status::Error("40001", "another " + put.space + " was changed concurrently")
        .WithHint("Try again.");
  }
  if (put.value.empty()) {
    Space& space = spaces_[put.space];
    space.erase(put.key);
    if (space.empty()) {
      spaces_.erase(put.space);
    }
    return Status::Ok();
  }
  if (current == nullptr && Count() >= kMaxRecords) {
    return Status::Error("53400", "the cluster state is full")
        .WithDetail("It holds at most " + std::to_string(kMaxRecords) + " records.");
  }
  spaces_[put.space][put.key] = {put.value, index};
  return Status::Ok();
}

const Record* RecordStore::Find(const std::string& space, const std::string& key) const {
  const Space& records = InSpace(space);
  const auto found = records.find(key);
  return found == records.end() ? nullptr : &found->second;
}

const RecordStore::Space& RecordStore::InSpace(const std::string& space) const {
  static const Space kEmpty;
  const auto found = spaces_.find(space);
  return found == spaces_.end() ? kEmpty : found->second;
}

std::size_t RecordStore::Count() const {
  std::size_t count = 0;
  for (const auto& [name, space] : spaces_) {
    count += space.size();
  }
  return count;
}

}  // namespace pgquorum::failover
