#include "extension/sharding/session/standby_cursor.h"

#include "extension/sharding/shard/cursor.h"
#include "extension/sharding/shard/primary_settings.h"
#include "extension/sharding/shard/primary_snapshot.h"
#include "router/control.h"
#include "pgcommon/guard.h"
#include "pgcommon/shmem.h"

extern "C" {
#include "storage/bufmgr.h"
}

#include <span>

namespace pgquorum::sharding {
namespace {

constexpr int kShareCursor = 1;
constexpr int64 kMostLagBytes = int64{16} << 20;
constexpr long kShunMs = 10'000;

struct Standby {
  NameData name;
  Link link;
  Stopwatch since_failure;
};
std::array<Standby, shared::kMaxMembers> g_standbys;

// Null if it cannot be reached.
Standby* ConnectStandby(Standby& standby, const char* name) {
  if (namestrcmp(&standby.name, name) != 0) {
    standby.link.Disconnect();
    standby.since_failure = {};
    namestrcpy(&standby.name, name);
  }
  if (standby.link.transaction_status() == PQTRANS_IDLE || !standby.since_failure.HasRun(kShunMs)) {
    return standby.link.is_open() ? &standby : nullptr;
  }
  if (standby.link.OpenMember(name, router::kQueryShareName)) {
    return &standby;
  }
  standby.since_failure.Start();
  return nullptr;
}

// The part of kOpen that ShardCursor reads.
StringInfo RangeOf(const Fragment& fragment, BlockNumber blocks, int range, int ranges) {
  std::array<ItemPointerData, 2> bounds = {};
  for (Size end = 0; end < bounds.size(); ++end) {
    const uint64 block = blocks * (static_cast<uint64>(range) + end) / static_cast<uint64>(ranges);
    bounds[end] = {{static_cast<uint16>(block >> 16), static_cast<uint16>(block)}, 0};
    fragment.parameters->params[end] = {PointerGetDatum(&bounds[end]), false, 0, TIDOID};
  }
  StringInfo out = makeStringInfo();
  fragment.Write(out);
  Put(out, true, kNoChunk, false, list_length(fragment.ordinary_tables));
  for (int i = 0; i < list_length(fragment.ordinary_tables); ++i) {
    Put(out, list_nth_oid(fragment.ordinary_tables, i));
  }
  return out;
}

}  // namespace

List* ReadyStandbys() {
  static shared::NodeView view;  // too large for the stack
  List* names = NIL;
  for (const shared::MemberView& member :
       std::span(view.members, shmem::Attach()->node.Read(view) ? view.member_count : 0)) {
    if (member.role == shared::MemberRole::kStandby &&
        member.status == shared::MemberStatus::kHealthy && member.lag_bytes < kMostLagBytes) {
      names = lappend(names, makeString(pstrdup(member.name.data)));
    }
  }
  return names;
}

bool StandbyCursor::Keep(StringInfoData reply) {
  const bool more = counters_.ReadBatchHeader(&reply);
  batches_.Append(BytesOf(reply).substr(static_cast<Size>(reply.cursor)));
  return more;
}

void StandbyCursor::RunHere(StringInfo range, Snapshot snapshot) {
  const int64 trips = counters_.trips;
  ShardCursor* cursor = ShardCursor::Make();
  pg::Finally(
      [&] {
        cursor->Open(range, snapshot);
        StringInfo reply = makeStringInfo();
        do {
          resetStringInfo(reply);
          cursor->Fetch(reply);
        } while (Keep(*reply));
      },
      [cursor] { cursor->Close(); });
  counters_.trips = trips;
}

bool StandbyCursor::Collect(Link& link, const char* node) {
  StringInfo fetch = makeStringInfo();
  Put(fetch, Op::kFetch, kShareCursor);
  for (;; link.SendRequest(BytesOf(*fetch))) {
    while (!link.Await(kSilenceMs)) {
      if (!list_member(ReadyStandbys(), makeString(pstrdup(node)))) {
        link.Disconnect();
      }
    }
    if (!link.succeeded()) {
      return false;
    }
    if (!Keep(link.Reply())) {
      return link.transaction_status() == PQTRANS_IDLE || link.Run("ROLLBACK", kSilenceMs);
    }
  }
}

void StandbyCursor::Run(const Fragment& fragment, Oid table, int nodes, Snapshot snapshot) {
  Close();
  List* helpers = NIL;
  Size next = 0;
  for (Node* name :
       Each(PrimarySnapshot::CanExport(snapshot) && !IsInParallelMode() ? ReadyStandbys() : NIL)) {
    Standby* standby = list_length(helpers) + 1 < nodes
                           ? ConnectStandby(g_standbys[next++], strVal(name))
                           : nullptr;
    helpers = standby == nullptr ? helpers : lappend(helpers, standby);
  }
  Relation relation = table_open(table, NoLock);
  const BlockNumber blocks = RelationGetNumberOfBlocks(relation);
  table_close(relation, NoLock);
  const auto range = [&](int number) {
    return RangeOf(fragment, blocks, number, list_length(helpers) + 1);
  };
  pg::Finally(
      [&] {
        int number = 0;
        for (Standby* helper : Each<Standby>(helpers)) {
          StringInfo head = makeStringInfo();
          Put(head, Op::kImport, GetUserId());
          PrimarySnapshot::Write(head, snapshot);
          WritePrimarySettings(head);
          Put(head, Op::kOpen, kShareCursor, kNewSnapshot);
          helper->link.SendRequest(BytesOf(*head), BytesOf(*range(++number)));
        }
        RunHere(range(number = 0), snapshot);
        for (Standby* helper : Each<Standby>(helpers)) {
          ++number;
          if (const int64 before = batches_.end(); Collect(helper->link, NameStr(helper->name))) {
            ++standbys_;
          } else {
            helper->link.Disconnect();
            batches_.Truncate(before);
            RunHere(range(number), snapshot);
            helper->since_failure.Start();  // only now is it clear that the query was not at fault
          }
        }
      },
      [&] {
        for (Standby* helper : Each<Standby>(helpers)) {
          helper->link.Finish(0);  // which ends a query that still runs
        }
      });
}

bool StandbyCursor::Next(std::string_view& row) {
  while (batch_->cursor == batch_->len) {
    if (next_batch_ == batches_.end()) {
      return false;
    }
    resetStringInfo(batch_);
    next_batch_ = batches_.Read(next_batch_, batch_);
  }
  row = GetBytes(batch_);
  return true;
}

void StandbyCursor::Close() {
  batches_.Clear();
  next_batch_ = 0;
  standbys_ = 0;
  resetStringInfo(batch_);
}

}  // namespace pgquorum::sharding
