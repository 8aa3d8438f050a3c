#include "extension/sharding/session/lookups.h"

#include "extension/sharding/session/participant.h"

namespace pgquorum::sharding {
namespace {

GroupSet QueueLookups(const List* lookups, const GroupSnapshot& snapshot) {
  GroupSet asked;
  bool full = false;
  for (Lookup* lookup : Each<Lookup>(lookups)) {
    // A failed request would not tell whose error is due.
    lookup->sent = !full && lookup->fragment.deferred_errors == NIL;
    for (const int group : lookup->placement.groups) {
      lookup->sent = lookup->sent && At(group).Supports(GroupLevel::kOperations);
    }
    for (const int group : lookup->sent ? lookup->placement.groups : GroupSet()) {
      StringInfo out = At(group).Queue(lookup->fragment.writes ? Access::kWrite : Access::kRead);
      Put(out, Op::kLookUp, NextNumber(), snapshot.number());
      lookup->fragment.Write(out);
      lookup->placement.Write(out, group);
      asked.Add(group);
      full = full || out->len > kLookupBytes;
    }
    lookup->rows = lookup->sent ? makeStringInfo() : nullptr;
  }
  return asked;
}

}  // namespace

void RunLookups(const List* lookups, const GroupSnapshot& snapshot, ScanCounters& counters) {
  Exchange(Writers());  // or one of these queues could take a part of the lookups along
  const GroupSet asked = QueueLookups(lookups, snapshot);
  Exchange(asked);
  const int64 trips = counters.trips + asked.size();
  for (const int group : asked) {
    StringInfoData reply = At(group).link().Reply();
    for (Lookup* lookup : Each<Lookup>(lookups)) {
      if (!lookup->sent || !lookup->placement.groups.Has(group)) {
        continue;
      }
      StringInfoData batch = Reader(GetBytes(&reply));
      if (batch.data == nullptr || lookup->rows == nullptr || counters.ReadBatchHeader(&batch)) {
        lookup->rows = nullptr;
      } else {
        appendBinaryStringInfo(lookup->rows, batch.data + batch.cursor, batch.len - batch.cursor);
      }
    }
  }
  counters.trips = trips;
}

}  // namespace pgquorum::sharding
