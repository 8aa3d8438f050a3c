// Logical decoding for PostgreSQL's own subscribers: the walsender that serves one of them loads
// this. Each change passes the view of its table (published_table.h).
#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_publication.h"
#include "nodes/value.h"
#include "replication/logical.h"
#include "replication/logicalproto.h"
#include "replication/origin.h"
#include "replication/output_plugin.h"
#include "replication/slot.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/varlena.h"
}

#include "bgworkers/replication/publication/publication_messages.h"
#include "bgworkers/replication/publication/publication_rows.h"
#include "pgcommon/ask.h"
#include "bgworkers/replication/signed_message.h"
#include "pgcommon/branch_origin.h"
#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::publication {

namespace {

constexpr int kMinProtocol = 1;
constexpr int kMaxProtocol = 4;  // what versions up to PostgreSQL 18 ask for

// Of the walsender: one stream a process.
struct Stream {
  char* publication;
  bool binary;
  bool only_local;  // nothing that this server has received from others
  bool skipping;    // such a transaction
  bool begun;
  MemoryContext row;  // emptied after each change
  MemoryContext tables_context;
  HTAB* tables;  // PublishedTable by relation
};
Stream g_stream;

void Forget(Datum, Oid relation) {
  if (g_stream.tables == nullptr) {
    return;
  }
  HASH_SEQ_STATUS scan;
  hash_seq_init(&scan, g_stream.tables);
  while (auto* table = static_cast<PublishedTable*>(hash_seq_search(&scan))) {
    table->current = table->current && OidIsValid(relation) && relation != table->relation &&
                     relation != table->table && relation != table->view;
  }
}

// ---- a subscriber's options -----------------------------------------------------------------

bool IsOn(const DefElem* option) {
  bool value = false;
  const char* text = strVal(option->arg);
  if (!parse_bool(text, &value)) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("invalid value for option \"%s\": \"%s\"", option->defname, text)));
  }
  return value;
}

void RefuseIfOn(const DefElem* option) {
  bool off = false;
  if (!parse_bool(strVal(option->arg), &off) || off) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("this publication cannot be subscribed to with option \"%s\"", option->defname),
             errhint("ALTER SUBSCRIPTION … SET (%s = off).", option->defname)));
  }
}

void TakePublication(const char* names) {
  List* list = NIL;
  if (!SplitIdentifierString(pstrdup(names), ',', &list) || list_length(list) != 1) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("the subscription must name exactly one publication"),
                    errdetail("It names %s.", names)));
  }
  g_stream.publication = pstrdup(static_cast<char*>(linitial(list)));
}

void TakeOption(const DefElem* option) {
  const char* name = option->defname;
  if (option->arg == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("option \"%s\" of a subscription needs a value", name)));
  }
  if (strcmp(name, "proto_version") == 0) {
    int version = pg_strtoint32(strVal(option->arg));
    if (version < kMinProtocol || version > kMaxProtocol) {
      ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                      errmsg("unsupported subscriber protocol version %d", version),
                      errdetail("Versions %d to %d are known.", kMinProtocol, kMaxProtocol)));
    }
  } else if (strcmp(name, "publication_names") == 0) {
    TakePublication(strVal(option->arg));
  } else if (strcmp(name, "binary") == 0) {
    g_stream.binary = IsOn(option);
  } else if (strcmp(name, "origin") == 0) {
    g_stream.only_local = pg_strcasecmp(strVal(option->arg), "none") == 0;
  } else if (strcmp(name, "streaming") == 0) {
    // It only allows transactions to be sent before they commit, which this plugin never does.
    if (pg_strcasecmp(strVal(option->arg), "parallel") != 0) {
      IsOn(option);
    }
  } else if (strcmp(name, "two_phase") == 0 || strcmp(name, "messages") == 0) {
    RefuseIfOn(option);
  } else {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("unknown option \"%s\" of a subscription", name)));
  }
}

// Rights are those of now, not those at the position in the log.
void CheckRights() {
  char* statement = psprintf("SELECT pgquorum_internal.check_subscriber(%s)",
                             quote_literal_cstr(g_stream.publication));
  if (IsTransactionState()) {
    pg::AskAsSuperuser(statement);
    return;
  }
  MemoryContext before = CurrentMemoryContext;
  StartTransactionCommand();
  pg::AskAsSuperuser(statement);
  CommitTransactionCommand();
  MemoryContextSwitchTo(before);
}

// An error ends the stream without telling the plugin.
void ForgetTables(void*) {
  g_stream.tables = nullptr;
}

void MakeTables(MemoryContext parent) {
  g_stream.tables_context =
      AllocSetContextCreate(parent, "published tables", ALLOCSET_DEFAULT_SIZES);
  HASHCTL control = {};
  control.keysize = sizeof(Oid);
  control.entrysize = sizeof(PublishedTable);
  control.hcxt = g_stream.tables_context;
  g_stream.tables =
      hash_create("published tables", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
  auto* end = static_cast<MemoryContextCallback*>(
      MemoryContextAllocZero(g_stream.tables_context, sizeof(MemoryContextCallback)));
  end->func = ForgetTables;
  MemoryContextRegisterResetCallback(g_stream.tables_context, end);
}

void OnStartup(LogicalDecodingContext* ctx, OutputPluginOptions* options, bool is_init) {
  options->output_type = OUTPUT_PLUGIN_BINARY_OUTPUT;
  static bool registered = false;
  if (!registered) {
    CacheRegisterRelcacheCallback(Forget, 0);
    registered = true;
  }
  g_stream = {};
  g_stream.row = AllocSetContextCreate(ctx->context, "published row", ALLOCSET_DEFAULT_SIZES);
  if (is_init) {
    return;
  }
  ListCell* cell = nullptr;
  foreach (cell, ctx->output_plugin_options) {
    TakeOption(static_cast<DefElem*>(lfirst(cell)));
  }
  if (g_stream.publication == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("the subscriber did not specify a publication")));
  }
  CheckRights();
  MakeTables(ctx->context);
}

void OnShutdown(LogicalDecodingContext*) {
  g_stream = {};
}

// ---- transactions and rows ------------------------------------------------------------------

PublishedTable& TableOf(Relation relation) {
  Oid id = RelationGetRelid(relation);
  bool found = false;
  auto* table = static_cast<PublishedTable*>(hash_search(g_stream.tables, &id, HASH_ENTER, &found));
  if (found && table->current) {
    return *table;
  }
  MemoryContext context = found ? table->context : nullptr;
  *table = {};
  table->relation = id;
  if (context != nullptr) {
    MemoryContextDelete(context);
  }
  table->context =
      AllocSetContextCreate(g_stream.tables_context, "published table", ALLOCSET_SMALL_SIZES);
  MemoryContext before = MemoryContextSwitchTo(table->context);
  // An invalidation that comes meanwhile is for the next change.
  table->current = true;
  Prepare(*table, PublicationId(g_stream.publication), relation);
  MemoryContextSwitchTo(before);
  return *table;
}

void Begin(LogicalDecodingContext* ctx, ReorderBufferTXN* txn) {
  if (!g_stream.begun) {
    g_stream.begun = true;
    OutputPluginPrepareWrite(ctx, true);
    logicalrep_write_begin(ctx->out, txn);
    OutputPluginWrite(ctx, true);
  }
}

void Announce(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, PublishedTable& table) {
  Begin(ctx, txn);
  if (!table.announced) {
    OutputPluginPrepareWrite(ctx, false);
    WriteRelation(ctx->out, table);
    OutputPluginWrite(ctx, false);
    table.announced = true;
  }
}

using Writer = void (*)(StringInfo, const PublishedTable&, TupleTableSlot*, bool);

void Send(LogicalDecodingContext* ctx, const PublishedTable& table, Writer write,
          TupleTableSlot* row) {
  OutputPluginPrepareWrite(ctx, true);
  write(ctx->out, table, row, g_stream.binary);
  OutputPluginWrite(ctx, true);
}

// `old` and `row`: what the subscriber shall have had and shall have; null: nothing.
void SendChange(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, PublishedTable& table,
                TupleTableSlot* old, TupleTableSlot* row) {
  if (old != nullptr && !Matches(table, old)) {
    old = nullptr;
  }
  if (row != nullptr && !Matches(table, row)) {
    row = nullptr;
  }
  if (old == nullptr && row == nullptr) {
    return;
  }
  Announce(ctx, txn, table);
  if (old != nullptr && row != nullptr && SameKey(table, old, row)) {
    Send(ctx, table, WriteUpdate, row);
    return;
  }
  if (old != nullptr) {
    Send(ctx, table, WriteDelete, old);
  }
  if (row != nullptr) {
    Send(ctx, table, WriteInsert, row);
  }
}

void DecodeChange(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, Relation relation,
                  ReorderBufferChange* change) {
  char operation = change->action == REORDER_BUFFER_CHANGE_INSERT   ? 'i'
                   : change->action == REORDER_BUFFER_CHANGE_UPDATE ? 'u'
                                                                    : 'd';
  PublishedTable& table = TableOf(relation);
  if (!OidIsValid(table.view) || !Sends(table, operation)) {
    return;
  }
  HeapTuple before = compat::DecodedTuple(change->data.tp.oldtuple);
  HeapTuple after = compat::DecodedTuple(change->data.tp.newtuple);
  if (operation != 'i' && before == nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("a change of published table \"%s\" does not include the old row", table.name),
             errhint("Its REPLICA IDENTITY must be FULL.")));
  }
  TupleTableSlot* old = nullptr;
  TupleTableSlot* row = nullptr;
  if (before != nullptr) {
    old = table.old_row;
    Fill(table, before, nullptr, old);
  }
  if (after != nullptr) {
    row = table.new_row;
    Fill(table, after, old, row);
  }
  SendChange(ctx, txn, table, old, row);
  ResetPerTupleExprContext(table.execution);
}

void OnChange(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, Relation relation,
              ReorderBufferChange* change) {
  if (g_stream.skipping || (change->action != REORDER_BUFFER_CHANGE_INSERT &&
                            change->action != REORDER_BUFFER_CHANGE_UPDATE &&
                            change->action != REORDER_BUFFER_CHANGE_DELETE)) {
    return;
  }
  MemoryContext before = MemoryContextSwitchTo(g_stream.row);
  DecodeChange(ctx, txn, relation, change);
  MemoryContextSwitchTo(before);
  MemoryContextReset(g_stream.row);
}

// An existing row. What the subscriber has under its key, if anything, is older.
void OnMessage(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, XLogRecPtr, bool transactional,
               const char* prefix, Size size, const char* message) {
  if (!transactional || g_stream.skipping || strcmp(prefix, kRowPrefix) != 0 ||
      VerifyMessage(txn->xid, message, &size) == MessageAuthor::kOther) {
    return;
  }
  MemoryContext before = MemoryContextSwitchTo(g_stream.row);
  RowMessage head;
  HeapTuple row = RowOfMessage(message, size, &head);
  bool ours = row != nullptr && namestrcmp(&head.slot, NameStr(MyReplicationSlot->data.name)) == 0;
  if (Relation relation = ours ? RelationIdGetRelation(head.table) : nullptr) {
    PublishedTable& table = TableOf(relation);
    RelationClose(relation);
    if (OidIsValid(table.view)) {
      Fill(table, row, nullptr, table.new_row);
      if (Matches(table, table.new_row)) {
        Announce(ctx, txn, table);
        Send(ctx, table, WriteDelete, table.new_row);
        Send(ctx, table, WriteInsert, table.new_row);
      }
      ResetPerTupleExprContext(table.execution);
    }
  }
  MemoryContextSwitchTo(before);
  MemoryContextReset(g_stream.row);
}

void OnTruncate(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, int count, Relation relations[],
                ReorderBufferChange* change) {
  MemoryContext before = MemoryContextSwitchTo(g_stream.row);
  auto* sent = static_cast<Oid*>(palloc(sizeof(Oid) * static_cast<Size>(count)));
  int sent_count = 0;
  for (int i = 0; !g_stream.skipping && i < count; ++i) {
    PublishedTable& table = TableOf(relations[i]);
    // A partition that is truncated by itself is not the table.
    if (OidIsValid(table.view) && table.table == table.relation && Sends(table, 't')) {
      Announce(ctx, txn, table);
      sent[sent_count++] = table.table;
    }
  }
  if (sent_count > 0) {
    OutputPluginPrepareWrite(ctx, true);
    logicalrep_write_truncate(ctx->out, InvalidTransactionId, sent_count, sent,
                              change->data.truncate.cascade, change->data.truncate.restart_seqs);
    OutputPluginWrite(ctx, true);
  }
  MemoryContextSwitchTo(before);
  MemoryContextReset(g_stream.row);
}

// A migration commits with an origin also at the site that issues it. The server's own filter could
// not tell, as it knows only the origin.
void OnBegin(LogicalDecodingContext*, ReorderBufferTXN* txn) {
  g_stream.skipping = g_stream.only_local && txn->origin_id != InvalidRepOriginId &&
                      txn->origin_id != DoNotReplicateId && txn->origin_lsn != pg::kIssuedHere;
  g_stream.begun = false;
}

void OnCommit(LogicalDecodingContext* ctx, ReorderBufferTXN* txn, XLogRecPtr commit) {
  OutputPluginUpdateProgress(ctx, !g_stream.begun);
  if (g_stream.begun) {
    OutputPluginPrepareWrite(ctx, true);
    logicalrep_write_commit(ctx->out, txn, commit);
    OutputPluginWrite(ctx, true);
    g_stream.begun = false;
  }
}

}  // namespace

}  // namespace pgquorum::replication::publication

PGQUORUM_EXPORT void _PG_output_plugin_init(OutputPluginCallbacks* callbacks);
void _PG_output_plugin_init(OutputPluginCallbacks* callbacks) {
  using namespace pgquorum::replication::publication;
  callbacks->startup_cb = OnStartup;
  callbacks->begin_cb = OnBegin;
  callbacks->change_cb = OnChange;
  callbacks->truncate_cb = OnTruncate;
  callbacks->message_cb = OnMessage;
  callbacks->commit_cb = OnCommit;
  callbacks->shutdown_cb = OnShutdown;
}
