// system.set_parameter() and system.reset_parameter(): privileges and validation, which need a
// session. The consensus worker stores the value.
#include "cluster/policy/parameter_policy.h"
#include "extension/api/worker_call.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/misplaced_name.h"

namespace pgquorum::api {
namespace {

char* TextArgument(FunctionCallInfo fcinfo, int index, const char* what) {
  if (PG_ARGISNULL(index)) {
    ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("%s must not be null", what),
                    index == 0 ? 0 : errhint("system.reset_parameter() removes a value.")));
  }
  return text_to_cstring(PG_GETARG_TEXT_PP(index));
}

// The first argument in lower case, which is also how the worker gets it.
const char* NormalizeName(FunctionCallInfo fcinfo) {
  const char* given = TextArgument(fcinfo, 0, "name");
  const char* name = asc_tolower(given, strlen(given));
  fcinfo->args[0].value = CStringGetTextDatum(name);
  return name;
}

// Null also for a placeholder.
const config_generic* FindParameter(const char* name) {
  int count = 0;
  config_generic** settings = compat::AllSettings(&count);
  for (int i = 0; i < count; ++i) {
    if (pg_strcasecmp(settings[i]->name, name) == 0) {
      return (settings[i]->flags & GUC_CUSTOM_PLACEHOLDER) == 0 ? settings[i] : nullptr;
    }
  }
  return nullptr;
}

// A name that no loaded library defines is an application's, or that of a library loaded later.
void CheckUndefinedName(const char* name) {
  if (strchr(name, '.') == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                    errmsg("unrecognized configuration parameter \"%s\"", name)));
  }
  pg::RefuseMisplacedName(name);
  pg::Boundary([&] { return parameters::CheckCustomName(name); });
}

void CheckPrivilege(const char* name, const config_generic* parameter) {
  const bool tuning = parameter != nullptr &&
                      parameters::IsTuningParameter(name, config_group_names[parameter->group],
                                                    parameter->vartype == PGC_STRING);
  if (!tuning && pg_parameter_aclcheck(name, GetUserId(), ACL_ALTER_SYSTEM) != ACLCHECK_OK) {
    ereport(ERROR,
            (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
             errmsg("permission denied to set parameter \"%s\"", name),
             errdetail("Without further privileges, only performance parameters can be set."),
             errhint("A superuser can GRANT ALTER SYSTEM ON PARAMETER.")));
  }
}

void CheckValue(const char* name, const config_generic* parameter, const char* value) {
  if (parameter != nullptr &&
      (parameter->context == PGC_INTERNAL ||
       (parameter->flags & (GUC_DISALLOW_IN_FILE | GUC_DISALLOW_IN_AUTO_FILE)) != 0)) {
    ereport(ERROR, (errcode(ERRCODE_CANT_CHANGE_RUNTIME_PARAM),
                    errmsg("parameter \"%s\" cannot be changed", name)));
  }
  pg::Boundary([&] { return parameters::CheckText(value); });
  // Also refuses a custom name whose prefix a library has reserved.
  (void)set_config_option(name, value, PGC_POSTMASTER, PGC_S_FILE, GUC_ACTION_SET,
                          /*changeVal=*/false, ERROR, false);
  int number = 0;
  if (parameter != nullptr && parameter->vartype == PGC_INT &&
      parse_int(value, &number, parameter->flags, nullptr)) {
    pg::Boundary([&] { return parameters::CheckNumber(name, number, wal_segment_size >> 20); });
  }
  if (strcmp(name, "max_connections") == 0 &&
      number <= pg_strtoint32(GetConfigOption("superuser_reserved_connections", false, false))) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("max_connections must be greater than superuser_reserved_connections")));
  }
  if (strcmp(name, "wal_level") == 0 && pg_strcasecmp(value, "minimal") == 0) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("wal_level must be replica or logical in a cluster")));
  }
}

}  // namespace
}  // namespace pgquorum::api

using namespace pgquorum;  // lint: allow(using) C entry points

PGQUORUM_FUNCTION(pgquorum_set_parameter) {
  const char* name = api::NormalizeName(fcinfo);
  const char* value = api::TextArgument(fcinfo, 1, "value");
  pg::Boundary([&] { return parameters::CheckClusterWide(name); });
  const config_generic* parameter = api::FindParameter(name);
  if (parameter == nullptr) {
    api::CheckUndefinedName(name);
  }
  api::CheckPrivilege(name, parameter);
  api::CheckValue(name, parameter, value);
  return api::CallCommand("set_parameter", fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_reset_parameter) {
  const char* name = api::NormalizeName(fcinfo);
  api::CheckPrivilege(name, api::FindParameter(name));
  return api::CallCommand("reset_parameter", fcinfo);
}
