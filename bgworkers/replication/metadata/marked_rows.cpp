#include "bgworkers/replication/metadata/marked_rows.h"

#include <algorithm>
#include <string>

#include "multimaster/conflict/by_stamp.h"
#include "multimaster/conflict/marks.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
}

#include "extension/replication/capture/guard_kept.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/apply/missing_rows.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// A place for each column, in the current memory context.
Marks NewMarks(Relation relation) {
  auto count = static_cast<std::size_t>(RelationGetDescr(relation)->natts);
  return {static_cast<Stamp*>(palloc(sizeof(Stamp) * count)), count};
}

std::string_view BytesOf(const KeptRow& kept) {
  return kept.found ? std::string_view(VARDATA(kept.state), VARSIZE(kept.state) - VARHDRSZ) : "";
}

// `row`: the stamp of this transaction, which writes the row.
void KeepMarks(const KeptRow& kept, Oid table, bytea* key, Marks marks, const Stamp& row) {
  static std::string bytes;  // outlives errors
  pg::Boundary([&] { EncodeMarks(marks, row, bytes); });
  if (bytes != BytesOf(kept)) {
    PutKept(kept, table, key, GetCurrentTransactionId(), bytes, false);
  }
}

// Whether the writer had seen `run.local`, and each of its columns is replaced or the same.
bool Replaces(const Arrival& in, Marks theirs, const KeptRow& kept, Execution& run) {
  const ApplyContext& context = in.context;
  Stamp written = StampHere(StampOf(WriterOf(run.local)), context.own_site, context.stamp);
  Marks here = NewMarks(in.relation);
  if (!Follows({true, written, Stamp()}, {in.row.operation, context.stamp, in.row.known.base}) ||
      !DecodeMarks(BytesOf(kept), written, here)) {
    return false;
  }
  slot_getallattrs(run.local);
  for (std::size_t i = 0; i < here.size(); ++i) {
    if (theirs[i] < here[i] || (theirs[i] == here[i] && !SameValue(run.local, run.remote, i))) {
      return false;
    }
  }
  return true;
}

}  // namespace

Marks MarksThatCame(const Arrival& in) {
  Marks marks = NewMarks(in.relation);
  std::ranges::fill(marks, in.context.stamp);
  for (std::size_t i = 0; i < in.row.known.marks.size() && i < in.remote.columns.size(); ++i) {
    if (AttrNumber number = LocalColumn(in.remote, i, in.relation); number != InvalidAttrNumber) {
      marks[static_cast<std::size_t>(number) - 1] = in.row.known.marks[i];
    }
  }
  return marks;
}

bool GuardMarkedUpdate(const TriggerData* data, const TableRules& rules, bytea* key) {
  static RowNote note;  // outlives errors
  Stamp mine = PendingStamp({SiteId(rules.own_site), 1});
  RowStamp stamp = StampOf(HeapTupleHeaderGetRawXmin(data->tg_trigtuple->t_data));
  if (IsOfAnotherAge(data->tg_trigtuple, stamp) || IsOverruling()) {
    return false;
  }
  Stamp written = StampHere(stamp, rules.own_site, mine);
  KeptRow kept = FindKept(rules.root, key);
  Marks marks = NewMarks(data->tg_relation);
  if (!DecodeMarks(BytesOf(kept), written, marks)) {
    return false;
  }
  slot_getallattrs(data->tg_trigslot);
  slot_getallattrs(data->tg_newslot);
  for (std::size_t i = 0; i < marks.size(); ++i) {
    marks[i] = SameValue(data->tg_trigslot, data->tg_newslot, i) ? marks[i] : mine;
  }
  if (written != mine) {
    WaitForClock(static_cast<TimestampTz>(written.hlc.value()));
  }
  note.relation = RelationGetRelid(data->tg_relation);
  note.key = KeyHash(key);
  note.known.base = written.origin == mine.origin ? std::nullopt : std::optional(written);
  pg::Boundary([&] { note.known.marks.assign(marks.begin(), marks.end()); });
  LogNote(note);
  KeepMarks(kept, rules.root, key, marks, mine);
  return true;
}

std::optional<RowOutcome> ApplyMarkedRow(const Arrival& in, Execution& run) {
  const auto& [context, remote, row, rules, relation, key, bytes] = in;
  bool live = LockByKey(relation, key, LockTupleExclusive, run.remote, run.local);
  Solitude alone = live ? Solitude() : LookAround();
  KeptRow kept = FindKept(rules.root, bytes);
  Marks marks = MarksThatCame(in);
  if (live ? !Replaces(in, marks, kept, run) : kept.found || !row.known.marks.empty()) {
    return std::nullopt;
  }
  RowOutcome outcome{false, ChecksOf(relation, rules.root, live ? run.local : nullptr, run.remote)};
  Execute(live ? TableAction::kUpdate : TableAction::kInsert, run);
  if (live) {
    KeepMarks(kept, rules.root, bytes, marks, context.stamp);
  } else if (!StillAlone(alone)) {
    CheckNobodyElse(context, relation, key, bytes, true, run);
  }
  return outcome;
}

}  // namespace pgquorum::replication::server
