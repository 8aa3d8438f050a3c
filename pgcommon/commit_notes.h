// How any module tells a router's backend of effects that its commit record does not decide
// (docs/design/0061-commit-outcomes.md). In every other process these calls do nothing.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::pg {

struct CommitNotes {
  void (*before_escape)();
  void (*session_changes)();
};

// Points to the process's CommitNotes, if it has any. The name has the version of the layout.
inline void*& CommitNotesVariable() {
  static void** const kShared = find_rendezvous_variable("pgquorum commit notes 1");
  return *kShared;
}

// Before an effect that lasts even if this transaction does not commit here, or that its commit
// does not complete. May wait for the synchronous standbys, and raise.
inline void BeforeEscape() {
  if (const auto* notes = static_cast<CommitNotes*>(CommitNotesVariable())) {
    notes->before_escape();
  }
}

// The commit changes session state that the router learns of only afterwards.
inline void NoteSessionChange() {
  if (const auto* notes = static_cast<CommitNotes*>(CommitNotesVariable())) {
    notes->session_changes();
  }
}

}  // namespace pgquorum::pg
