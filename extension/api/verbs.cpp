// SQL area "verbs": actions on the cluster. Each is a request to the consensus worker of this node,
// standby or primary, and returns when the cluster has decided or the outcome shows.
#include "pgcommon/boundary.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"
}

#include "cluster/policy/failover_slots.h"
#include "extension/api/idle_snapshot.h"
#include "extension/api/worker_call.h"
#include "pgcommon/row_codec.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

namespace pgquorum::api {
namespace {

void SetNode(shared::RequestArguments& arguments, FunctionCallInfo fcinfo, int index) {
  if (PG_ARGISNULL(index)) {
    return;
  }
  arguments.node.Set(text_to_cstring(PG_GETARG_TEXT_PP(index)));
}

void RequireNode(const shared::RequestArguments& arguments) {
  if (arguments.node.empty()) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("a node must be named"),
                    errhint("system.cluster_members lists the nodes.")));
  }
}

// Sends the request; returns the answer's text, or null when it has none. Raises its error.
text* Send(const shared::RequestArguments& arguments) {
  static char answer[sizeof(shared::RequestAnswer::text)];
  answer[0] = '\0';
  pg::ErrorText error = {};
  if (!shmem::Call(arguments, answer, sizeof(answer), &error)) {
    pg::Raise(error);
  }
  return answer[0] == '\0' ? nullptr : cstring_to_text(answer);
}

// Whether system.failover_slots, whose `rows` begin with these two columns, has the slot as
// synchronized.
bool IsSynchronized(std::string_view rows, std::string_view slot) {
  shared::RowReader reader(rows);
  shared::Cell name;
  shared::Cell cell;
  while (!reader.AtEnd() && reader.Next(name) && reader.Next(cell)) {
    if (name.text == slot) {
      return cell.text == "t";
    }
    while (reader.Next(cell)) {
    }
  }
  return false;
}

// Those of multi-master replication do not count: they are made again on a new primary.
List* UsersLogicalSlots() {
  List* names = NIL;
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  for (int i = 0; i < max_replication_slots; ++i) {
    const ReplicationSlot* slot = &ReplicationSlotCtl->replication_slots[i];
    if (slot->in_use && SlotIsLogical(slot) && slot->data.persistency == RS_PERSISTENT &&
        strcmp(NameStr(slot->data.plugin), "pgquorum_replication") != 0 &&
        strcmp(NameStr(slot->data.name), slots::kHolderSlot) != 0) {
      names = lappend(names, pstrdup(NameStr(slot->data.name)));
    }
  }
  LWLockRelease(ReplicationSlotControlLock);
  return names;
}

// The slots that a switchover leaves on this server, separated by commas.
const char* LogicalSlotsLeftBehind() {
  List* slots = UsersLogicalSlots();
  if (slots == NIL) {
    return "";
  }
  shared::RequestArguments view = Begin(shared::Verb::kView);
  view.function.Set("failover_slots");
  const std::string_view rows = shmem::FetchRows(view);
  StringInfoData names;
  initStringInfo(&names);
  for (int i = 0; i < list_length(slots); ++i) {
    const char* name = static_cast<const char*>(list_nth(slots, i));
    if (!IsSynchronized(rows, name)) {
      appendStringInfo(&names, "%s%s", names.len == 0 ? "" : ", ", name);
    }
  }
  return names.data;
}

void SetUses(shared::RequestArguments& arguments, int32 uses) {
  shared::RowWriter row;
  row.Text("uses");
  row.Text(std::to_string(uses));
  row.EndRow();
  arguments.values_size =
      static_cast<uint32_t>(row.bytes().copy(arguments.values, sizeof(arguments.values)));
}

}  // namespace
}  // namespace pgquorum::api

using namespace pgquorum;       // lint: allow(using) C entry points
using namespace pgquorum::api;  // lint: allow(using) C entry points

// failover(target text, timeout interval) -> text
PGQUORUM_FUNCTION(pgquorum_failover) {
  shared::RequestArguments arguments = Begin(shared::Verb::kFailover);
  SetNode(arguments, fcinfo, 0);
  SetTimeout(arguments, fcinfo, 1);
  const char* slots = RecoveryInProgress() ? "" : LogicalSlotsLeftBehind();
  ReleaseIdleSnapshots();
  text* answer = Send(arguments);
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  if (slots[0] != '\0') {
    ereport(WARNING,
            (errmsg("logical replication slots do not follow to the new primary: %s", slots),
             errhint("Create them on the new primary and synchronize their consumers again. Drop "
                     "them on this node, where they hold WAL back. Slots that are named in "
                     "pgquorum.failover_slots follow.")));
  }
  PG_RETURN_TEXT_P(answer);
}

// force_failover(target text, accept_loss boolean, timeout interval) -> text
PGQUORUM_FUNCTION(pgquorum_force_failover) {
  shared::RequestArguments arguments = Begin(shared::Verb::kForceFailover);
  SetNode(arguments, fcinfo, 0);
  arguments.accept_loss = !PG_ARGISNULL(1) && PG_GETARG_BOOL(1) ? 1 : 0;
  SetTimeout(arguments, fcinfo, 2);
  ReleaseIdleSnapshots();
  text* answer = Send(arguments);
  if (answer == nullptr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_TEXT_P(answer);
}

// create_join_token(ttl interval [, uses integer]) -> text
PGQUORUM_FUNCTION(pgquorum_create_join_token) {
  shared::RequestArguments arguments = Begin(shared::Verb::kCreateJoinToken);
  arguments.number = Max(int64_t{1}, Milliseconds(fcinfo, 0, "ttl") / 1000);
  if (PG_NARGS() > 1) {
    const int32 uses = PG_ARGISNULL(1) ? 0 : PG_GETARG_INT32(1);
    pg::Boundary([&] { SetUses(arguments, uses); });
  }
  text* answer = Send(arguments);
  if (answer == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_INTERNAL_ERROR), errmsg("the cluster returned no token")));
  }
  PG_RETURN_TEXT_P(answer);
}

// restart_node(node text, timeout interval) -> void
PGQUORUM_FUNCTION(pgquorum_restart_node) {
  shared::RequestArguments arguments = Begin(shared::Verb::kRestartNode);
  SetNode(arguments, fcinfo, 0);
  RequireNode(arguments);
  SetTimeout(arguments, fcinfo, 1);
  Send(arguments);
  PG_RETURN_VOID();
}

// set_priority(node text, priority integer) -> void
PGQUORUM_FUNCTION(pgquorum_set_priority) {
  shared::RequestArguments arguments = Begin(shared::Verb::kSetPriority);
  SetNode(arguments, fcinfo, 0);
  RequireNode(arguments);
  if (PG_ARGISNULL(1) || PG_GETARG_INT32(1) < 0 || PG_GETARG_INT32(1) > 100) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("a priority is a number from 0 to 100"),
                    errdetail("Higher is preferred; 0 never becomes primary by itself.")));
  }
  arguments.number = PG_GETARG_INT32(1);
  Send(arguments);
  PG_RETURN_VOID();
}
