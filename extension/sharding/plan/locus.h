// Decides whether a query gives the right rows when it runs on the tables of one chunk number.
// `ambient` lists expressions that are known to hash to that chunk, unless they are null.
#pragma once

#include "extension/sharding/plan/shipping.h"

namespace pgquorum::sharding {

struct Locus {
  enum class Kind {
    kNone,         // it needs rows of other chunks
    kComplete,     // the chunk has all its rows
    kPartitioned,  // each of its rows comes from exactly one chunk
  };
  Kind kind = Kind::kNone;
  List* keys = NIL;   // expressions that hash to a row's chunk, unless they are null
  List* exact = NIL;  // those keys whose nulls lie in one chunk too
  double rows = 0;    // of its largest table

  bool partitioned() const { return kind == Kind::kPartitioned; }
  bool complete() const { return kind == Kind::kComplete; }
  // Whether rows that agree in these sort or group clauses lie in one chunk.
  bool Confines(List* clauses, List* targets) const;
};

// What has to be sent to the groups for a FROM clause to be partitioned.
struct Movement {
  List* entries = NIL;  // range table indexes
  int anchor = 0;       // the largest entry, which usually stays; 0 for a join
  bool rehash = false;  // in: partition by a column that joins the anchor, not by its key
};

struct Colocation {
  int chunks = 0;  // tables with another number do not qualify
  // In place of distributed tables: this ordinary one is split, and all others are complete.
  const RangeTblEntry* split = nullptr;
  bool runs_once = false;  // so it may choose rows arbitrarily

  Shipment shipment() const { return {.has_settings = split != nullptr}; }

  // Its keys are columns of the range table entry `as`.
  Locus OfQuery(Query* query, List* ambient, int as = 0) const;
  Locus OfJoinTree(Query* query, Node* tree, List* ambient, Movement* movement = nullptr) const;
  bool HasLocalSubqueries(void* expression, List* keys) const;
  // The same for a condition of WHERE, in which false and null mean the same.
  bool IsLocalCondition(Node* condition, List* keys) const;

 private:
  Locus OfEntry(Query* query, int index, List* ambient) const;
  Locus OfOuterJoin(Query* query, const JoinExpr* join, List* ambient) const;
};

List* Conjuncts(Node* condition);
// Appends the members and the conditions of a tree of inner joins.
void FlattenInnerJoins(Node* tree, List*& members, List*& conditions);

// `left = right` or `left = ANY (right)`, such that equal values have one hash.
struct HashEquality {
  static HashEquality Of(Node* condition);

  Node* left = nullptr;  // null: the condition is none
  Node* right = nullptr;
  bool any = false;
};

// The value or array that the conditions restrict one of the keys to; `right` is null if none does.
HashEquality FindRoute(List* conditions, List* keys, const Shipment& shipment);
Var* KeyColumn(Oid relation, int key, Index entry);

}  // namespace pgquorum::sharding
