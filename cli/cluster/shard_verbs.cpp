// The commands for the shard groups of a database.
#include "cli/grammar/verb.h"

namespace pgquorum::cli {

std::vector<Verb> ShardVerbs() {
  const Parameter name = TextParameter("name", "The shard group").Required();
  const Parameter strategy = TextParameter("--strategy", "How much of the time the copy runs")
                                 .OneOf({"gradual", "aggressive", "progressive"});
  const std::string started = "started; pgquorum shard moves shows the progress";
  return {
      ViewVerb("shard list", "Show the shard groups",
               "SELECT * FROM system.shard_groups ORDER BY 1",
               {"shard_group", "status", "chunks", "primary_node"}),
      ViewVerb("shard moves", "Show the latest rebalancing",
               "SELECT * FROM system.rebalancing_status",
               {"chunk_id", "source_node", "target_node", "progress", "status", "error"}),
      CallVerb("shard add", "Add a database of another cluster as a shard group", "add_shard_group",
               {name, TextParameter("conninfo", "Its connection string").Required(),
                FlagParameter("--accept-loss", "Allow asynchronous replication")},
               "{} is a shard group"),
      CallVerb("shard rebalance", "Move chunks until the groups have as many", "rebalance_data",
               {strategy}, started),
      CallVerb("shard drain", "Move all chunks of a group to the others", "drain_shard_group",
               {name, strategy}, started),
      CallVerb("shard cancel", "Stop the moves that are not complete", "cancel_rebalancing", {},
               "canceled"),
      CallVerb("shard remove", "Remove a group that has no chunks", "remove_shard_group",
               {name, FlagParameter(
                          "--force",
                          "Do not clean its database; if it cannot be reached, give up its rows")},
               "{} is leaving"),
  };
}

}  // namespace pgquorum::cli
