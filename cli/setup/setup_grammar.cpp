// The options of the commands that set a node up.
#include "cli/grammar/grammar.h"

namespace pgquorum::cli {
namespace {

void AddMemberOptions(CLI::App* verb, SetupOptions* options) {
  AddNodeOptions(verb, options);
  verb->add_option("--node-id", options->node_id, "Name of the node in the cluster")->required();
  verb->add_option("--listen", options->listen, "HOST:PORT where others reach the server")
      ->required();
  verb->add_option("--raft", options->raft, "HOST:PORT where other nodes reach the cluster worker")
      ->required();
  verb->add_option("--state-directory", options->state_directory,
                   "Identity, certificates and Raft log (default: data directory + .pgquorum)");
  verb->add_option("--socket-directory", options->socket_directory,
                   "Directory of the server's Unix socket");
  verb->add_option("--waldir", options->wal_directory,
                   "Directory for the WAL of a new data directory");
  verb->add_option("--set", options->settings, "NAME=VALUE for postgresql.conf; may be repeated");
  verb->add_option("--hba", options->hba_lines, "A line for pg_hba.conf; may be repeated");
}

}  // namespace

void AddInitVerb(CLI::App* node, Action& action) {
  auto* options = Make<InitOptions>();
  CLI::App* init = node->add_subcommand(
      "init", "Make a data directory, new or existing, the first node of a cluster");
  AddMemberOptions(init, options);
  init->add_option("--cluster", options->cluster, "Name of the cluster")->required();
  init->add_flag("--dry-run", options->dry_run,
                 "Check and show the changes without making them; the server may be running");
  init->add_flag("--empty-unlogged-tables", options->empty_unlogged_tables,
                 "Adopt a server although its unlogged tables lose their rows");
  init->callback([=, &action] { action = [=] { return Finish(NodeInit(*options)); }; });
}

void AddStandbyClusterVerb(CLI::App* dr, Action& action) {
  auto* options = Make<StandbyClusterOptions>();
  CLI::App* init =
      dr->add_subcommand("init", "Make this machine the first node of a standby cluster");
  AddMemberOptions(init, options);
  init->add_option("--cluster", options->cluster, "Name of the standby cluster")->required();
  init->add_option("--token", options->token, "Token of `dr token`; - reads it from stdin")
      ->required();
  init->add_option("--cluster-address", options->cluster_address,
                   "HOST:RAFTPORT of a member of the primary cluster")
      ->required();
  init->callback([=, &action] { action = [=] { return Finish(StandbyClusterInit(*options)); }; });
}

void AddJoinVerb(CLI::App* cluster, Action& action) {
  auto* options = Make<JoinOptions>();
  CLI::App* join = cluster->add_subcommand("join", "Make this machine a node of a cluster");
  AddMemberOptions(join, options);
  join->add_option("--token", options->token, "Token of `cluster token`; - reads it from stdin")
      ->required();
  join->add_option("--cluster-address", options->cluster_address, "HOST:RAFTPORT of any member")
      ->required();
  join->add_flag("--insecure", options->insecure,
                 "The cluster runs with pgquorum.tls = off: send the token in the clear");
  CLI::Option* witness = join->add_flag(
      "--witness", options->witness,
      "Vote and hold no data: the third vote of a cluster of two; any small machine will do");
  join->add_flag("--observer", options->observer,
                 "Follow the primary and serve reads, without a vote")
      ->excludes(witness);
  join->add_flag(
          "--adopt", options->adopt,
          "Keep the data and configuration of a stopped standby instead of copying the primary's")
      ->excludes(witness);
  CLI::Option* repository =
      join->add_option("--repository", options->repository,
                       "Take the data from the cluster's backups: a directory or s3:// URL")
          ->excludes(witness)
          ->excludes("--adopt");
  join->add_option("--stanza", options->stanza, "The cluster in a repository that has several")
      ->needs(repository);
  join->add_option("--secrets", options->secrets, "Directory with the repository's secrets")
      ->needs(repository);
  join->callback([=, &action] { action = [=] { return Finish(ClusterJoin(*options)); }; });
}

}  // namespace pgquorum::cli
