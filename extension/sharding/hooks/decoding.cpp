#include "extension/sharding/hooks/decoding.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "replication/logical.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
}

#include <string_view>

#include "pgcommon/ask.h"

namespace pgquorum::sharding {
namespace {

bool g_decoding_checked = false;
bool g_decoding_warned = false;

bool HasDistributedTable() {
  const Oid id = pg::IsInstalled() ? get_relname_relid("shard_table",
                                                       get_namespace_oid("pgquorum_internal", true))
                                   : InvalidOid;
  Relation tables = OidIsValid(id) ? try_table_open(id, AccessShareLock) : nullptr;
  if (tables == nullptr) {
    return false;
  }
  SysScanDesc scan = systable_beginscan(tables, InvalidOid, false, nullptr, 0, nullptr);
  const bool found = systable_getnext(scan) != nullptr;
  systable_endscan(scan);
  table_close(tables, AccessShareLock);
  return found;
}

// A WAL sender usually has no transaction, and must have no snapshot when it exports a slot's.
bool DecodesCoordinator() {
  MemoryContext memory = CurrentMemoryContext;
  ResourceOwner owner = CurrentResourceOwner;
  const bool outside = !IsTransactionOrTransactionBlock();
  if (outside) {
    StartTransactionCommand();
  }
  const bool found = HasDistributedTable();
  InvalidateCatalogSnapshot();
  if (outside) {
    AbortCurrentTransaction();
  }
  MemoryContextSwitchTo(memory);
  CurrentResourceOwner = owner;
  return found;
}

}  // namespace

void WarnOfDistributedRows(LogicalDecodingContext* context, XLogRecordBuffer* /*record*/) {
  if (g_decoding_checked || g_decoding_warned || context->fast_forward) {
    return;
  }
  auto* end = static_cast<MemoryContextCallback*>(
      MemoryContextAllocZero(context->context, sizeof(MemoryContextCallback)));
  end->func = [](void*) { g_decoding_checked = false; };
  MemoryContextRegisterResetCallback(context->context, end);
  g_decoding_checked = true;
  // These send chosen tables, and a distributed one cannot be chosen.
  const std::string_view plugin = NameStr(context->slot->data.plugin);
  if (plugin != "pgoutput" && !plugin.starts_with("pgquorum_") && DecodesCoordinator()) {
    g_decoding_warned = true;
    ereport(WARNING,
            (errmsg("logical decoding skips the rows of distributed tables"),
             errdetail("They are in the WAL of the shard groups, which slot \"%s\" does not read.",
                       NameStr(context->slot->data.name)),
             errhint("See system.distributed_tables.")));
  }
}

}  // namespace pgquorum::sharding
