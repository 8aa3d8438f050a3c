// The coordinator computes a scan's values before any row is read. It must not fail for one that
// PostgreSQL would skip, such as the cast in `$1 = '' OR day > $1::date`.
#pragma once

#include "extension/sharding/nodes.h"
#include "extension/sharding/table/rows.h"
#include "pgcommon/boundary.h"
#include "pgcommon/subtransaction.h"

namespace pgquorum::sharding {

// A constant, variable or built-in call without arguments, such as now().
bool IsLeaf(Node* node);
// Unlike MayRaise(), also if it would fail for every row alike, as to_date('x', 'YYYY') does.
bool CanFail(void* value);
Expr* NullUnless(Expr* condition, Expr* value);

// `guards` are tests without columns, in the order of evaluation. If one is false, the value has no
// effect on the result.
Node* Guarded(Node* value, const List* guards);
Node* WithoutGuards(Node* guarded);

// Where a fragment uses its key, if that can fail. If no use has an effect, any chunk gives the
// same result.
class KeyUses {
 public:
  explicit KeyUses(List* route)
      : route_(route), key_(CanFail(route) ? AsNode(linitial(route)) : nullptr) {}

  Node* key() const { return key_; }
  void Add(const List* guards, bool conditional);
  // Whether only the group could tell if the key is needed.
  bool IsUndecided() const { return conditional_ && !certain_; }
  List* GuardedRoute() const;

 private:
  List* route_;
  Node* key_;
  List* conditions_ = NIL;
  bool certain_ = false;
  bool conditional_ = false;
};

// Whether it says nothing about the server or the transaction.
bool IsErrorOfValue(std::string_view sqlstate);

// For values that the query may never need. Such an error only ends `evaluate`.
template <typename F>
void EvaluateAhead(F evaluate) {
  if (IsInParallelMode()) {  // which allows no subtransaction
    return evaluate();
  }
  FlushInserts();  // or the error of a queued write could be taken for one of the value
  static Status status;
  status = pg::TryInSubtransaction(evaluate);
  if (!status.ok() && !IsErrorOfValue(status.sqlstate())) {
    pg::Boundary([] { return status; });
  }
}

}  // namespace pgquorum::sharding
