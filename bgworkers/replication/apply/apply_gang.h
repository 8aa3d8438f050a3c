// One site's transactions applied by several processes at the same time, in the order in which they
// were committed there (pgquorum.replication_appliers). The worker hands them out whole, with what
// each has to wait for (core/stream/apply_scheduler.h); the appliers keep the order among
// themselves (apply_turns.h). A large transaction is applied by the worker itself, alone.
//
// The site's position belongs to one process at a time: to whoever commits, and to the worker while
// nothing is under way.
#pragma once

#include <string_view>

namespace pgquorum::replication::server {

// Once, when the setting asks for it.
void StartGang();
bool HasGang();
// After the settings were read again. The next worker begins with as many as they say.
void EndIfGangChanges();

// Takes the next record of the stream. Only when GangTakesMore().
void GiveRecord(std::string_view record);
// Hands out what was given; false: all are busy, the latch is set when one is not.
bool GangTakesMore();

// Moves g->applied on, and what the view shows.
void NoteGangsProgress();

// Waits until nothing is under way, if there is a gang; the position is this process's then.
void AwaitGang();
// Whether something is.
bool GangIsBusy();

// Of a transaction whose end has not come, nothing is left. After GiveUpTransaction().
void ForgetGiven();

}  // namespace pgquorum::replication::server
