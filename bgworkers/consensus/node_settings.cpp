// ALTER SYSTEM for the cluster's settings.
#include "pgcommon/pg.h"

#include "bgworkers/consensus/node.h"
#include "cluster/failover/setting_table.h"

namespace pgquorum::consensus {

// Only the proposer refuses unknown names: the state machine may apply entries of a newer version.
void Node::ChangeSetting(shared::RequestSlot* slot) {
  failover::SetSetting set;
  const failover::SettingInfo* info = failover::Settings::Find(slot->arguments.node.view());
  set.key = info == nullptr ? slot->arguments.node.view() : info->name;
  set.value = std::string(slot->arguments.text.view());
  if (info == nullptr) {
    shmem::Answer(slot,
                  Status::Error("42704", "unrecognized configuration parameter \"" + set.key + "\"")
                      .WithHint("system.cluster_settings lists the cluster's settings."));
    return;
  }
  // A node of an older version stores any value of a setting that it does not know, so an invalid
  // one must not reach the Raft log.
  const Status valid =
      set.value.empty() ? Status::Ok() : failover::Settings::Validate(set.key, set.value);
  if (!valid.ok()) {
    shmem::Answer(slot, valid);
    return;
  }
  ereport(LOG, (errmsg("pgquorum: \"%s\" sets %s to %s", slot->arguments.user.data, set.key.c_str(),
                       set.value.empty() ? "its default"
                                         : failover::Settings::Shown(set.key, set.value).c_str())));
  ProposeFor(slot, set,
             [slot](const failover::ApplyResult&) { shmem::Answer(slot, Status::Ok()); });
}

void Node::ConfirmLeaderReads() {}

}  // namespace pgquorum::consensus
