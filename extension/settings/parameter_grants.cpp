#include "extension/settings/parameter_grants.h"

#include "cluster/failover/setting_table.h"
#include "cluster/failover/settings.h"
#include "extension/settings/configuration_keys.h"
#include "extension/settings/mirrors.h"
#include "extension/settings/setting_names.h"

extern "C" {
#include "nodes/value.h"
#include "utils/formatting.h"
}

namespace pgquorum::settings::parameter_grants {
namespace {

using failover::SettingName;

GrantStmt* AsParameterGrant(Node* statement) {
  return IsA(statement, GrantStmt) &&
                 castNode(GrantStmt, statement)->objtype == OBJECT_PARAMETER_ACL
             ? castNode(GrantStmt, statement)
             : nullptr;
}

// Null for a parameter's own name. One without a dot is ours even where pgquorum is not in use:
// the server would reject it, and a dump has its grants before it has the extension.
const SettingName* FindOtherName(const char* name) {
  static constexpr SettingName kRegion = {failover::kRegionKeyPrefix, SettingName::Kind::kDerived,
                                          ""};
  if (std::string_view(name).starts_with(kRegion.name)) {
    return setting_names::IsClusterKey(name) ? &kRegion : nullptr;
  }
  const SettingName* own = strchr(name, '.') == nullptr ? failover::FindSettingName(name)
                                                        : setting_names::FindOwnName(name);
  if (own == nullptr || mirrors::RealParameter(name) != nullptr) {
    return nullptr;
  }
  return own->kind == SettingName::Kind::kSameAs ? failover::FindSettingName(own->text) : own;
}

// Once each: the server cannot revoke from an entry twice.
List* WithName(List* names, const char* name) {
  return list_append_unique(names, makeString(pstrdup(name)));
}

List* WithParametersOf(List* names, const SettingName& name) {
  if (name.name == setting_names::kParallelWorkers) {
    names = WithName(names, psprintf("%s%s", failover::kSettingPrefix.data(), name.name.data()));
  } else if (name.form == SettingName::Form::kEndpoint) {
    names = WithName(names, kInterconnectPort);
  }
  return WithName(names, name.text.data());
}

const char* WhoMayChange(const SettingName& name) {
  if (name.kind >= SettingName::Kind::kAlwaysOn) {
    return "Nobody can set it.";
  }
  const failover::SettingInfo* setting = failover::Settings::Find(name.text);
  return setting != nullptr && setting->superuser
             ? "Only superusers may change this setting of the cluster."
             : "It is a setting of the cluster. Grant the role pgquorum_admin instead.";
}

}  // namespace

PlannedStmt* Translate(PlannedStmt* statement) {
  const GrantStmt* grant = AsParameterGrant(statement->utilityStmt);
  if (grant == nullptr) {
    return statement;
  }
  List* names = NIL;
  bool translated = false;
  for (int i = 0; i < list_length(grant->objects); ++i) {
    const char* spelled = strVal(list_nth(grant->objects, i));
    const char* name = asc_tolower(spelled, strlen(spelled));
    const SettingName* other = FindOtherName(name);
    translated |= other != nullptr;
    if (other == nullptr || !grant->is_grant) {
      names = WithName(names, name);
    }
    if (other != nullptr && other->IsOfNode()) {
      names = WithParametersOf(names, *other);
    } else if (other != nullptr && grant->is_grant) {
      ereport(WARNING, (errcode(ERRCODE_WARNING_PRIVILEGE_NOT_GRANTED),
                        errmsg("no privileges were granted for \"%s\"", name),
                        errhint("%s", WhoMayChange(*other))));
    }
  }
  if (!translated) {
    return statement;
  }
  auto* copy = static_cast<PlannedStmt*>(copyObjectImpl(statement));
  castNode(GrantStmt, copy->utilityStmt)->objects = names;
  return copy;
}

bool IsEmpty(Node* statement) {
  const GrantStmt* grant = AsParameterGrant(statement);
  return grant != nullptr && grant->objects == NIL;
}

}  // namespace pgquorum::settings::parameter_grants
