// What a statement or function means for a routed session: where it can run, and what it leaves
// behind.
#pragma once

#include "pgcommon/pg.h"

struct Node;
struct PlannedStmt;

namespace pgquorum::router::server {

struct FunctionTraits {
  bool keeps_state = false;  // in its process, for good
  bool unfit_for_reader = false;
  bool unfit_for_instance = false;
  bool opaque = false;  // it runs statements of its own
  bool immutable = false;
  bool ties_transaction = false;  // it may leave something in it that no hook sees
  bool administers = false;       // it inspects or changes its own server
};
FunctionTraits TraitsOf(Oid function);
// These need no catalog.
bool TakesSessionLock(Oid function);
bool IsStatefulBuiltin(Oid function);

// A standby has other values of a sequence, and other connections for a foreign table.
bool ReadsWhatDiffersOnStandby(const PlannedStmt* plan);
bool RunsOnStandby(const Node* statement);
// Whatever it leaves in its transaction passes a hook of its own.
bool IsTransparent(const Node* statement);
// Why it pins its client until the object is gone, or for good; null if it does not.
const char* PassingPinOf(const Node* statement);
const char* LastingPinOf(Node* statement);
bool EndsTransaction(Node* statement);
bool NeedsDatabaseAlone(Node* statement);
// The name in EXECUTE, also below EXPLAIN or CREATE TABLE AS; null for any other statement.
const char* ExecutedStatement(Node* statement);

}  // namespace pgquorum::router::server
