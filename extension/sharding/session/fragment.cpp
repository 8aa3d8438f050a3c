#include "extension/sharding/session/fragment.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/participant.h"

extern "C" {
#include "tsearch/ts_type.h"
}

namespace pgquorum::sharding {
namespace {

// A search of stop words alone. A group of release 0.2.0 cannot receive one.
bool IsEmptySearch(const ParamExternData& parameter) {
  return !parameter.isnull &&
         (parameter.ptype == TSQUERYOID ||
          (parameter.ptype >= FirstNormalObjectId && getBaseType(parameter.ptype) == TSQUERYOID)) &&
         DatumGetTSQuery(parameter.value)->size == 0;
}

}  // namespace

char* ReplaceParameter(const char* sql, int number, const char* replacement) {
  StringInfo text = makeStringInfo();
  for (bool quoted = false; *sql != '\0';) {
    char* end = nullptr;
    if (*sql == '$' && !quoted && strtol(sql + 1, &end, 10) == number) {
      appendStringInfoString(text, replacement);
      sql = end;
    } else {
      quoted = quoted != (*sql == '"');
      appendStringInfoChar(text, *sql++);
    }
  }
  return text->data;
}

void Fragment::Write(StringInfo out) const {
  const auto type_there = [this](Oid type) {
    return ordinary_tables != NIL ? type : StorageType(type);
  };
  Put(out, command, workers, counts_rows);
  const int count = parameters == nullptr ? 0 : parameters->numParams;
  const auto is_spelled = [this](int i) {
    return ordinary_tables == NIL && IsEmptySearch(parameters->params[i]);
  };
  const char* text = sql;
  for (int i = 0; i < count; ++i) {
    text = is_spelled(i) ? ReplaceParameter(text, i + 1, "(''::pg_catalog.tsquery)") : text;
  }
  PutBytes(out, text);
  Put(out, count);
  for (int i = 0; i < count; ++i) {
    const ParamExternData& parameter = parameters->params[i];
    Put(out, type_there(parameter.ptype));
    ValueCodec(parameter.ptype).Write(out, parameter.value, parameter.isnull || is_spelled(i));
  }
  Put(out, list_length(column_types));
  for (int i = 0; i < list_length(column_types); ++i) {
    Put(out, type_there(list_nth_oid(column_types, i)));
  }
}

bool ScanCounters::ReadBatchHeader(StringInfo reply) {
  ++trips;
  processed += pq_getmsgint64(reply);
  scanned += pq_getmsgint64(reply);
  return Get<bool>(reply);
}

Placement Placement::OfChunks(const ChunkSet& chunks) {
  Placement placement = {chunks, {}};
  const Size count = chunks.count();
  for (Size chunk = 0, left = count; left > 0; ++chunk) {
    if (chunks[chunk]) {
      if (count == 1) {
        PinChunks(LockKind::kChunk, static_cast<int>(chunk));
      } else {
        PinChunks(LockKind::kAllChunks);
      }
      NoteReadChunk(static_cast<int>(chunk));
      placement.groups.Add(GroupOfChunk(static_cast<int>(chunk)));
      --left;
    }
  }
  return placement;
}

void Placement::Write(StringInfo out, int group) const {
  for (Size chunk = 0, left = chunks.count(); left > 0; ++chunk) {
    if (chunks[chunk] && GroupOfChunk(static_cast<int>(chunk)) == group) {
      Put(out, true, chunk);
    }
    left -= chunks[chunk] ? 1 : 0;
  }
  if (chunks.none()) {
    Put(out, true, kReferenceChunk);
  }
  Put(out, false);
}

void FragmentCursor::Begin(const Placement& placement) {
  Close();
  number_ = NextNumber();
  placement_ = placement;
  unfinished_ = placement.groups;
}

void FragmentCursor::SendInput(int input, PlanState* source, int key, int chunks) {
  TupleDesc columns = ExecGetResultType(source);
  for (const int group : placement_.groups) {
    StringInfo out = At(group).Queue(Access::kRead);
    Put(out, Op::kInput, number_, input, columns->natts);
    for (int i = 0; i < columns->natts; ++i) {
      Put(out, StorageType(TupleDescAttr(columns, i)->atttypid));
    }
  }
  RowCodec codec(columns);
  const KeyHash hash =
      key == 0 ? KeyHash() : KeyHash(TupleDescAttr(columns, key - 1)->atttypid, chunks);
  const auto send = [&](TupleTableSlot* row) {
    slot_getallattrs(row);
    const int chunk = key == 0 ? kReferenceChunk
                               : hash.ChunkOf(row->tts_values[key - 1], row->tts_isnull[key - 1]);
    if (key != 0 && !placement_.chunks[static_cast<Size>(chunk)]) {
      return;
    }
    for (const int group : key == 0 ? placement_.groups : GroupSet::Of(GroupOfChunk(chunk))) {
      StringInfo out = At(group).Queue(Access::kRead);
      Put(out, Op::kInputRow, number_, input, chunk);
      codec.WriteSized(out, row);
      if (out->len > kBatchBytes) {
        Call(group);
        ++counters_.trips;
      }
    }
  };
  MemoryContext scratch = NewContext(CurrentMemoryContext);
  for (TupleTableSlot* row = nullptr;; MemoryContextReset(scratch)) {
    InContext(source->state->es_query_cxt, [&] { row = ExecProcNode(source); });
    if (TupIsNull(row)) {
      break;
    }
    InContext(scratch, [&] { send(row); });
  }
}

void FragmentCursor::OpenWith(const Placement& placement, std::string_view rows) {
  Close();
  placement_ = placement;
  appendBinaryStringInfo(&rows_, rows.data(), static_cast<int>(rows.size()));
}

void FragmentCursor::Open(const Fragment& fragment, const GroupSnapshot& snapshot) {
  for (const int group : placement_.groups) {
    StringInfo out = At(group).Queue(fragment.writes ? Access::kWrite : Access::kRead);
    Put(out, Op::kOpen, number_, snapshot.number());
    fragment.Write(out);
    placement_.Write(out, group);
    // In order, or two such statements would deadlock.
    if (fragment.writes) {
      Receive(GroupSet::Of(group));
    }
  }
  if (!fragment.writes) {
    Receive(placement_.groups);
  }
}

void FragmentCursor::Receive(GroupSet groups) {
  Exchange(groups);
  for (const int group : groups) {
    StringInfoData reply = At(group).link().Reply();
    if (!counters_.ReadBatchHeader(&reply)) {
      unfinished_ = unfinished_ - GroupSet::Of(group);
    }
    appendBinaryStringInfo(&rows_, reply.data + reply.cursor, reply.len - reply.cursor);
  }
}

bool FragmentCursor::Next(std::string_view& row) {
  while (rows_.cursor == rows_.len) {
    if (unfinished_.empty()) {
      return false;
    }
    resetStringInfo(&rows_);
    for (const int group : unfinished_) {
      Put(At(group).Queue(Access::kRead), Op::kFetch, number_);
    }
    Receive(unfinished_);
  }
  row = GetBytes(&rows_);
  return true;
}

void FragmentCursor::Close() {
  for (const int group : std::exchange(unfinished_, {}) & Participants()) {
    At(group).Release(number_);
  }
  resetStringInfo(&rows_);
}

}  // namespace pgquorum::sharding
