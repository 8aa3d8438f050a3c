#include "extension/router/session_sequences.h"

#include "extension/router/builtins.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
}

#include <map>
#include <set>
#include <vector>

#include "extension/hooks/events.h"
#include "extension/hooks/private_structures.h"
#include "extension/router/client_identity.h"
#include "extension/router/router_channel.h"
#include "extension/router/session_pins.h"
#include "pgcommon/guard.h"
#include "pgcommon/shmem.h"
#include "pgcommon/subtransaction.h"

namespace pgquorum::router::server {
namespace {

using hooks::SequenceEntry;

// More would make each transaction slow.
constexpr long kMaxCarriedSequences = 2000;
constexpr std::size_t kMinRoomForChanges = 256;
constexpr char kAllSequences = '=';

struct CarriedValue {
  Oid sequence = InvalidOid;
  Oid file = InvalidOid;
  int64 last = 0;
  int64 cached = 0;
  int64 increment = 0;
  static auto Fields(auto& v) {
    return std::tie(v.sequence, v.file, v.last, v.cached, v.increment);
  }
};

struct CarriedSequences {
  uint64_t boot_id = 0;  // a later start, or another node, may give the cached values out again
  Oid last = InvalidOid;
  std::vector<CarriedValue> values;
  static auto Fields(auto& v) { return std::tie(v.boot_id, v.last, v.values); }
};

HTAB* g_sequence_table = nullptr;
Oid g_last_sequence = InvalidOid;
std::map<Oid, int64> g_last_of_cached;  // as last seen, of the entries that have cached values
std::string g_reported_sequences;
bool g_sequences_changed = false;  // in their values, since the last report
std::set<Oid> g_changed_sequences;
std::size_t g_room_for_changes = 0;
bool g_too_many_sequences = false;

void OnSequencesDiscarded(void* /*argument*/) {
  g_sequence_table = nullptr;
  g_room_for_changes = 0;
  g_sequences_changed = true;
  g_last_sequence = InvalidOid;
  g_last_of_cached.clear();
}

// The server's private table of the session's values; null before their first use. Nothing else
// shows what an identity column has drawn.
HTAB* SequenceTable() {
  if (MemoryContext memory = g_sequence_table == nullptr ? hooks::FindSequenceMemory() : nullptr) {
    static MemoryContextCallback discarded = {OnSequencesDiscarded, nullptr, nullptr};
    g_sequence_table = hooks::HashTableOf(memory);
    MemoryContextRegisterResetCallback(memory, &discarded);
  }
  return g_sequence_table;
}

// The server creates it before it finds that there is no such sequence.
void CreateSequenceTable() {
  pg::CatchInSubtransaction([] { DirectFunctionCall1(currval_oid, ObjectIdGetDatum(InvalidOid)); });
}

template <typename Visit>
void ForEachEntry(HTAB* table, Visit visit) {
  if (table != nullptr && hash_get_num_entries(table) != 0) {
    HASH_SEQ_STATUS scan;
    hash_seq_init(&scan, table);
    while (void* entry = hash_seq_search(&scan)) {
      visit(*static_cast<SequenceEntry*>(entry));
    }
  }
}

SequenceEntry* FindEntry(Oid sequence) {
  HTAB* table = SequenceTable();
  return table == nullptr
             ? nullptr
             : static_cast<SequenceEntry*>(hash_search(table, &sequence, HASH_FIND, nullptr));
}

// After this, WasDrawn() notices any nextval(), also one that returns the same value again.
void Settle(SequenceEntry& entry) {
  g_sequences_changed = true;
  if (entry.last == entry.cached) {
    entry.increment = 0;
    g_last_of_cached.erase(entry.sequence);
  } else {
    g_last_of_cached[entry.sequence] = entry.last;
  }
}

// A new entry's increment is not initialized.
bool WasDrawn(const SequenceEntry& entry) {
  const auto seen = g_last_of_cached.find(entry.sequence);
  return entry.last_valid && entry.increment != 0 &&
         (seen == g_last_of_cached.end() || seen->second != entry.last);
}

// The server's lastval() marks its sequence as locked.
void AskForLastSequence() {
  bool free = true;
  ForEachEntry(g_sequence_table, [&free](SequenceEntry& entry) {
    free =
        free && (!WasDrawn(entry) || ConditionalLockRelationOid(entry.sequence, RowExclusiveLock));
    entry.locked_in = InvalidLocalTransactionId;
  });
  Oid user = InvalidOid;
  int context = 0;
  GetUserIdAndSecContext(&user, &context);
  SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
  ErrorData* error = free ? pg::Catch([] { DirectFunctionCall1(lastval, 0); }) : nullptr;
  SetUserIdAndSecContext(user, context);
  // The other error says that the sequence was dropped, and leaves nothing to clean up.
  if (error != nullptr && error->sqlerrcode != ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE) {
    ReThrowError(error);
  }
  ForEachEntry(g_sequence_table, [](const SequenceEntry& entry) {
    g_last_sequence =
        entry.locked_in != InvalidLocalTransactionId ? entry.sequence : g_last_sequence;
  });
}

void FindLastSequence() {
  int drawn = 0;
  ForEachEntry(SequenceTable(), [&drawn](const SequenceEntry& entry) {
    if (WasDrawn(entry)) {
      g_changed_sequences.insert(entry.sequence);
      g_last_sequence = ++drawn == 1 ? entry.sequence : InvalidOid;
    }
  });
  if (drawn > 1) {
    if (IsTransactionState()) {
      AskForLastSequence();
    } else {
      (void)TryInOwnTransaction(AskForLastSequence);
    }
  }
  if (drawn != 0) {
    ForEachEntry(g_sequence_table, Settle);
  }
}

void Enter(const CarriedValue& value) {
  if (SequenceTable() == nullptr) {
    if (IsTransactionState()) {
      CreateSequenceTable();
    } else {
      (void)TryInOwnTransaction(CreateSequenceTable);
    }
  }
  if (SequenceTable() == nullptr) {
    elog(ERROR, "could not find the session's sequence values");
  }
  auto& entry = *static_cast<SequenceEntry*>(
      hash_search(g_sequence_table, &value.sequence, HASH_ENTER, nullptr));
  entry = {value.sequence, value.file,     InvalidLocalTransactionId, true, value.last,
           value.cached,   value.increment};
  Settle(entry);
}

Datum OwnLastValue(PGFunction next, FunctionCallInfo fcinfo) {
  if (CurrentClient() == 0) {
    return next(fcinfo);
  }
  FindLastSequence();
  if (!SearchSysCacheExists1(RELOID, ObjectIdGetDatum(g_last_sequence))) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("lastval is not yet defined in this session")));
  }
  return DirectFunctionCall1(currval_oid, ObjectIdGetDatum(g_last_sequence));
}

// It changes an entry, but not the sequence of lastval().
Datum SetOwnValue(PGFunction next, FunctionCallInfo fcinfo) {
  if (CurrentClient() == 0) {
    return next(fcinfo);
  }
  const Oid sequence = PG_GETARG_OID(0);
  if (const SequenceEntry* entry = FindEntry(sequence); entry != nullptr && WasDrawn(*entry)) {
    FindLastSequence();
  }
  const Datum result = next(fcinfo);
  if (SequenceEntry* entry = FindEntry(sequence)) {
    g_changed_sequences.insert(sequence);
    Settle(*entry);
  }
  return result;
}

std::string TakeReport(char kind) {
  CarriedSequences carried = {shmem::Attach()->boot.boot_id, g_last_sequence, {}};
  ForEachEntry(g_sequence_table, [&](const SequenceEntry& entry) {
    if (entry.last_valid &&
        (kind == kAllSequences || g_changed_sequences.contains(entry.sequence))) {
      carried.values.push_back(
          {entry.sequence, entry.file, entry.last, entry.cached, entry.increment});
    }
  });
  g_changed_sequences.clear();
  g_sequences_changed = false;
  ByteWriter report;
  if (kind != kAllSequences || !carried.values.empty()) {
    report.U8(kind);
    report.Bytes(Encode(carried));
  }
  return std::move(report).Take();
}

}  // namespace

void EnterDrawnValue(Oid sequence, int64 value) {
  EnterSetValue(sequence, value);
  g_last_sequence = sequence;
}

void EnterSetValue(Oid sequence, int64 value) {
  if (CurrentClient() != 0) {
    Enter({sequence, InvalidOid, value, value});
    g_changed_sequences.insert(sequence);
  }
}

bool FindCurrentValue(Oid sequence, int64* value) {
  const SequenceEntry* entry = CurrentClient() != 0 ? FindEntry(sequence) : nullptr;
  if (entry == nullptr || !entry->last_valid) {
    return false;
  }
  *value = entry->last;
  return true;
}

void RestoreSequences(const std::string& values) {
  if (values.empty() && g_reported_sequences.empty()) {
    return;
  }
  ForEachEntry(g_sequence_table, [](const SequenceEntry& entry) {
    hash_search(g_sequence_table, &entry.sequence, HASH_REMOVE, nullptr);
  });
  g_last_of_cached.clear();
  g_last_sequence = InvalidOid;
  hooks::Notify<&hooks::Handlers::discard_sequences>();
  for (ByteReader reports(values); reports.U8() != 0;) {
    static CarriedSequences carried;  // static: the calls below may raise
    carried = Decode<CarriedSequences>(reports.Bytes(values.size())).value_or(CarriedSequences());
    for (CarriedValue& value : carried.values) {
      value.cached = carried.boot_id == shmem::Attach()->boot.boot_id ? value.cached : value.last;
      Enter(value);
    }
    g_last_sequence = carried.last;
  }
  g_reported_sequences = values;
  g_room_for_changes = 0;
  g_sequences_changed = false;
}

void ReportSequences() {
  if (g_too_many_sequences || (SequenceTable() == nullptr && g_reported_sequences.empty())) {
    return;
  }
  FindLastSequence();
  if (g_sequence_table != nullptr &&
      hash_get_num_entries(g_sequence_table) > kMaxCarriedSequences) {
    g_too_many_sequences = true;
    return PinForGood("the values of many sequences");
  }
  pg::Boundary([] {
    const std::string values = TakeReport(kAllSequences);
    g_room_for_changes = values.size();
    if (std::exchange(g_reported_sequences, values) != values) {
      SendToRouter(static_cast<char>(Topic::kSequences) + values);
    }
  });
}

// Changes are appended until they outweigh a whole report, so the bytes grow with the draws alone.
bool ReportDrawnValues() {
  FindLastSequence();
  if (g_sequences_changed && g_room_for_changes < kMinRoomForChanges) {
    ReportSequences();
  } else if (g_sequences_changed) {
    pg::Boundary([] {
      const std::string changes = TakeReport(kAppendedSequences);
      g_room_for_changes -= std::min(g_room_for_changes, changes.size());
      g_reported_sequences += changes;
      SendToRouter(static_cast<char>(Topic::kSequences) + changes);
    });
  }
  return !g_too_many_sequences;
}

void WrapSequenceFunctions() {
  AroundBuiltin<F_LASTVAL, OwnLastValue>();
  AroundBuiltin<F_SETVAL_REGCLASS_INT8, SetOwnValue>();
  AroundBuiltin<F_SETVAL_REGCLASS_INT8_BOOL, SetOwnValue>();
}

}  // namespace pgquorum::router::server
