#include "extension/fusion/instance/call_helper.h"

#include "extension/fusion/instance/call_protocol.h"
#include "extension/fusion/instance/helper_process.h"

#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/standby/notifications.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "catalog/pg_sequence.h"
#include "commands/sequence.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/sequence_range.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {
namespace {

CallMailbox* g_notifier_mailbox = nullptr;  // while notifications are being committed
bool g_between_steps = false;
bool g_began_setval = false;

void ReplyToCall(CallMailbox& mailbox, const Result<ReservedValues>& result) {
  mailbox.size = static_cast<uint32_t>(
      EncodeCallReply(result).copy(mailbox.bytes.data(), mailbox.bytes.size()));
  FinishOrder(mailbox);
}

// Raises if the sender has aborted.
void AwaitNextNotifyStep(CallMailbox& mailbox) {
  ReplyToCall(mailbox, ReservedValues());
  g_between_steps = true;
  if (!AwaitOrder(mailbox)) {
    proc_exit(0);
  }
  g_between_steps = false;
  if (NotifyStepOf(mailbox.arguments) == NotifyStep::kAbort) {
    ereport(ERROR, (errcode(ERRCODE_TRANSACTION_ROLLBACK), errmsg("the sender has rolled back")));
  }
}

// Raises.
void ServeNotifications(CallMailbox& mailbox) {
  StringInfo batch = makeStringInfo();
  for (;; AwaitNextNotifyStep(mailbox)) {
    appendBinaryStringInfo(batch, mailbox.bytes.data(), static_cast<int>(mailbox.size));
    if (NotifyStepOf(mailbox.arguments) != NotifyStep::kPart) {
      break;
    }
  }
  SendNotifyBatch({batch->data, static_cast<std::size_t>(batch->len)});
  g_notifier_mailbox = &mailbox;
}

// Raises.
ReservedValues ServeSequence(const CallArguments& arguments) {
  const auto sequence = static_cast<Oid>(arguments[2]);
  const bool sets = arguments[0] == kSetValue;
  if ((sets || (arguments[3] & kWithoutWaiting) != 0) &&
      !ConditionalLockRelationOid(sequence, RowExclusiveLock)) {
    ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("the sequence is locked")));
  }
  ResetSequenceCaches();  // setval() does not reach the values that an earlier call has cached
  ReservedValues values;
  if (sets) {
    g_began_setval = true;
    OidFunctionCall3(F_SETVAL_REGCLASS_INT8_BOOL, ObjectIdGetDatum(sequence),
                     UInt64GetDatum(arguments[3]), BoolGetDatum(arguments[2] >> 32 != 0));
  } else {
    const int64_t first = nextval_internal(sequence, false);
    const FormData_pg_sequence form = pg::SequenceDefinition(sequence);
    values = {first, form.seqincrement,
              pg::ExtendRange(form, first, static_cast<uint32_t>(arguments[3]))};
  }
  AwaitAllWalAtQuorum();
  GetTopTransactionId();  // so the commit checks that this node is still the primary
  return values;
}

void ServeCall(CallMailbox& mailbox) {
  ReservedValues values;
  Status status = pg::Try([&] {
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
    if (mailbox.arguments[0] == kNotify) {
      ServeNotifications(mailbox);
    } else {
      values = ServeSequence(mailbox.arguments);
    }
    CommitTransactionCommand();
  });
  AbortOutOfAnyTransaction();
  g_notifier_mailbox = nullptr;
  // Between two steps no call awaits a reply, so only the exit tells the service.
  if (g_between_steps) {
    proc_exit(0);
  }
  if (std::exchange(g_began_setval, false) && !status.ok() && status.sqlstate() != "22003") {
    status = SetValueInDoubt(status.message());
  }
  ReplyToCall(mailbox, status.ok() ? Result<ReservedValues>(values) : status);
}

[[noreturn]] void ServeCalls(CallMailbox& mailbox) {
  pqsignal(SIGTERM, die);
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(static_cast<Oid>(mailbox.arguments[1]), InvalidOid, 0);
  SetConfigOption("synchronous_commit", "on", PGC_USERSET, PGC_S_OVERRIDE);
  SetConfigOption("default_transaction_read_only", "off", PGC_USERSET, PGC_S_OVERRIDE);
  while (AwaitOrder(mailbox)) {
    ServeCall(mailbox);
  }
  proc_exit(0);
}

}  // namespace

// PostgreSQL takes this lock next, and holds it to the end, so that its queue is in commit order.
void AwaitOutcomeOfNotifier() {
  if (g_notifier_mailbox != nullptr) {
    LockSharedObject(DatabaseRelationId, InvalidOid, 0, AccessExclusiveLock);
    AwaitNextNotifyStep(*g_notifier_mailbox);
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_sequence_main(Datum);
void pgquorum_fusion_sequence_main(Datum place) {
  namespace server = pgquorum::fusion::server;
  server::ServeCalls(server::Member().calls[DatumGetUInt64(place)]);
}
