#include "extension/fusion/index/leaf_marks.h"

#include "extension/fusion/instance/member.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/predicate.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {

Status LeafMarks::Read(uint32_t leaf) {
  if (snapshot_ == nullptr || !IsolationIsSerializable()) {
    return Status::Ok();
  }
  // An error would let interrupts in, while lightweight locks hold them back.
  uint32 held_back = InterruptHoldoffCount;
  // A leaf that another instance splits would not pass its marks on.
  Status marked = pg::Try([&] {
    IsInstance() ? PredicateLockRelation(index_, snapshot_)
                 : PredicateLockPage(index_, leaf, snapshot_);
  });
  if (!marked.ok()) {
    InterruptHoldoffCount = held_back;
  }
  return marked;
}

// PostgreSQL's own B-tree calls it with the pages locked as well: it does not raise.
void LeafMarks::Inherit(uint32_t from, uint32_t to) {
  PredicateLockPageSplit(index_, from, to);
}

}  // namespace pgquorum::fusion::server
