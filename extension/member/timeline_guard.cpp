#include "extension/member/timeline_guard.h"

#include "pgcommon/port.h"

extern "C" {
#include "access/xlog.h"
}

#include "extension/hooks/messages.h"
#include "extension/member/copy_pace.h"
#include "pgcommon/shmem.h"

namespace pgquorum::timeline_guard {

namespace {

constexpr char kCopyData = 'd';
constexpr char kDataRow = 'D';

void RefuseIfForeign() {
  const shared::Gate& gate = shmem::Attach()->gate;
  if (gate.wal_vouched.load() == 0 ||
      (!RecoveryInProgress() && GetWALInsertionTimeLine() != gate.ordered_timeline.load())) {
    ereport(FATAL, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("this node cannot send data to other members"),
                    errdetail("It was promoted by hand, is closed, or has only just started.")));
  }
}

int PutMessage(char type, const char* data, size_t size) {
  if (type == kCopyData || type == kDataRow) {
    member::PaceCopy();
    RefuseIfForeign();
  }
  return hooks::PassMessage(hooks::MessageFilter::kTimeline, type, data, size);
}

}  // namespace

// A sender follows its server's promotion on the connection that it has, and replication commands
// pass no hook. All that it sends goes through putmessage (pqcomm.c), without waiting too.
void GuardConnection() {
  RefuseIfForeign();
  hooks::FilterMessages(hooks::MessageFilter::kTimeline, PutMessage);
}

}  // namespace pgquorum::timeline_guard
