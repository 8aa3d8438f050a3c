// pgquorum site init: sets the parameters that a server needs to be a site of a replication group.
#include "cli/setup/site_init.h"

#include <algorithm>
#include <cstdlib>

#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/undo_log.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {
namespace {

constexpr long kMostSites = 16;
constexpr long kServersOwnWorkers = 8;
constexpr long kPreparedTransactions = 10;
constexpr std::size_t kLongestName = 63;

struct SiteInitOptions : NodeOptions {
  std::vector<std::string> databases;
  bool dry_run = false;
};

struct SiteSetting {
  std::string name;
  std::string before;
  std::string after;
};

// pgquorum.replication_databases has no quoting.
Status CheckDatabaseName(const std::string& name) {
  if (name.empty() || name.size() > kLongestName || name.front() == ' ' || name.back() == ' ' ||
      name.find_first_of(",\"\t\r\n") != std::string::npos) {
    return InvalidArgument("\"" + OneLine(name) + "\" cannot be the name of a site's database")
        .WithHint("Use up to 63 bytes without commas, double quotes and surrounding spaces.");
  }
  return Status::Ok();
}

// What has to change, for a group of the largest size. No limit is lowered.
std::vector<SiteSetting> PlanSiteSettings(const Configuration& configuration,
                                          const std::vector<std::string>& databases) {
  std::vector<SiteSetting> settings;
  auto change = [&](const char* name, const char* built_in, auto wanted) {
    std::string before = configuration.Value(name).value_or(built_in);
    std::string after = wanted(before);
    if (after != before) {
      settings.push_back({name, std::move(before), std::move(after)});
    }
  };
  auto at_least = [](long least) {
    return [least](const std::string& now) {
      return std::strtol(now.c_str(), nullptr, 0) < least ? std::to_string(least) : now;
    };
  };
  long count = 0;
  change("shared_preload_libraries", "",
         [](const std::string& now) { return AddLibrary(now, "pgquorum"); });
  change("pgquorum.replication_databases", "", [&](std::string list) {
    for (const std::string& database : databases) {
      list = AddLibrary(list, database);
    }
    count = 1 + std::ranges::count(list, ',');
    return list;
  });
  change("wal_level", "replica", [](const std::string&) { return "logical"; });
  change("track_commit_timestamp", "off", [](const std::string&) { return "on"; });
  // A manager, a decoder, a maintenance worker and an apply worker for each other site.
  change("max_worker_processes", "8", at_least(kServersOwnWorkers + count * (kMostSites + 2)));
  change("max_replication_slots", "10", at_least(count * 2 * kMostSites));
  change("max_prepared_transactions", "0", at_least(count * kPreparedTransactions));
  return settings;
}

// postgresql.auto.conf is read last, so nothing overrides it, and ALTER SYSTEM can change it.
Status WriteSiteSettings(const Installation& installation, const ServerDirectory& directory,
                         const std::vector<SiteSetting>& settings, UndoLog& undo) {
  const fs::path file = directory.data / "postgresql.auto.conf";
  Result<std::string> read = ReadConfigFile(file);
  if (!read.ok()) {
    return read.status();
  }
  std::string& text = read.value();
  text += text.empty() || text.ends_with('\n') ? "" : "\n";
  for (const SiteSetting& setting : settings) {
    RemoveSetting(text, setting.name);
    text += setting.name + " = " + QuoteSetting(setting.after) + "\n";
  }
  const Status written = undo.Write(file, text);
  return written.ok() ? CheckConfiguration(installation, directory) : written;
}

Status SiteInit(const SiteInitOptions& options) {
  for (const std::string& database : options.databases) {
    if (Status s = CheckDatabaseName(database); !s.ok()) {
      return s;
    }
  }
  const Result<Installation> installation = FindInstallation(options.bindir);
  const Result<ServerDirectory> directory =
      installation.ok() ? OpenAsOwner(Absolute(options.data)) : installation.status();
  const Result<Configuration> configuration =
      directory.ok() ? Configuration::Load(directory.value()) : directory.status();
  if (!configuration.ok()) {
    return configuration.status();
  }
  const std::vector<SiteSetting> settings =
      PlanSiteSettings(configuration.value(), options.databases);
  for (const SiteSetting& setting : settings) {
    Say("  " + setting.name + " = " + QuoteSetting(setting.after) + " (was " +
        QuoteSetting(setting.before) + ")");
  }
  if (settings.empty() || options.dry_run) {
    Say(settings.empty() ? "all parameters are set already" : "dry run: nothing was changed");
    return Status::Ok();
  }
  if (Exists(directory.value().data / identity::kMarkerFile)) {
    return WrongState("the server is a node of a cluster, whose nodes must agree on these values")
        .WithHint("Set them with ALTER SYSTEM, and run pgquorum cluster restart.");
  }
  UndoLog undo;
  Status status =
      undo.Finish(WriteSiteSettings(installation.value(), directory.value(), settings, undo));
  if (status.ok()) {
    Say(std::string(FindRunningServer(directory.value().data) ? "restart" : "start") +
        " the server, and run CREATE EXTENSION pgquorum in the database");
  }
  return status;
}

}  // namespace

void AddSiteVerbs(CLI::App& app, Action& action) {
  CLI::App* site = app.add_subcommand("site", "A site of a multi-master replication group");
  site->require_subcommand(1);
  auto* options = Make<SiteInitOptions>();
  CLI::App* init = site->add_subcommand("init", "Set the server parameters that a site needs");
  AddNodeOptions(init, options);
  init->add_option("--database", options->databases, "Database that is a site; may be repeated")
      ->required();
  init->add_flag("--dry-run", options->dry_run, "Show the changes without making them");
  init->callback([=, &action] { action = [=] { return Finish(SiteInit(*options)); }; });
}

}  // namespace pgquorum::cli
