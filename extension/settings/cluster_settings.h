// The forms of ALTER SYSTEM that change the whole cluster. Each checks the caller's privileges and
// raises every error. `top_level`: the statement is not inside a function.
#pragma once

extern "C" {
struct AlterSystemStmt;
}

namespace pgquorum::settings::cluster_settings {

// `name` is in lower case and has the prefix.
void AlterSetting(AlterSystemStmt* statement, const char* name, bool top_level);

// synchronous_standby_names, which becomes pgquorum.preferred_standbys.
void AlterPreferredStandbys(AlterSystemStmt* statement, bool top_level);

// Parameters that act on whichever node is the primary, so that one node's value is of no use.
bool IsSharedParameter(const char* name);
// As system.set_parameter(). False: the cluster cannot store it now, so the statement is to change
// this node alone.
bool AlterSharedParameter(AlterSystemStmt* statement, bool top_level);

// Notes an ALTER SYSTEM that has changed this node's postgresql.auto.conf, if the worker runs.
void AuditLocalChange(AlterSystemStmt* statement);

// cluster.regions.NAME: the nodes of that region.
void AlterRegion(AlterSystemStmt* statement, const char* region, bool top_level);

}  // namespace pgquorum::settings::cluster_settings
