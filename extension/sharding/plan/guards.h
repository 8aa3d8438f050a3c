// Keeps the coordinator from computing what PostgreSQL would skip, such as the cast in
// `$1 = '' OR day > $1::date`. This matters where no error can be deferred (deferred_errors.h).
#pragma once

#include "extension/sharding/nodes.h"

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
// Of any expression that has the form of a guarded value.
List* GuardsOf(Node* value);

// Where a fragment uses its key, if that can fail. If no use has an effect, any chunk gives the
// same result.
class KeyUses {
 public:
  explicit KeyUses(List* route)
      : route_(route),
        key_(route != NIL && CanFail(linitial(route)) ? AsNode(linitial(route)) : nullptr) {}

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

}  // namespace pgquorum::sharding
