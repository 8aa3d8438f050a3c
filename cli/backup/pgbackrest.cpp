#include "cli/backup/pgbackrest.h"

#include <openssl/sha.h>
#include <unistd.h>
#include <zstd.h>

#include <algorithm>
#include <fstream>

#include "cli/common/console.h"
#include "cli/text/display.h"
#include "backup/pgbackrest_output.h"
#include "backup/text.h"
#include "base/program_output.h"
#include "base/text_codes.h"

namespace pgquorum::cli {
namespace {

constexpr int kNotFoundExit = 127;
// A wrong checksum, a wrong format, a missing file, and content that cannot be decrypted.
constexpr int kDamageExits[] = {26, 29, 55, 95};

void ForgetPgBackRestEnvironment() {
  std::vector<std::string> names;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    if (const std::string_view text = *entry; text.starts_with(backup::kPgBackRestEnvironment)) {
      names.emplace_back(text.substr(0, text.find('=')));
    }
  }
  for (const std::string& name : names) {
    unsetenv(name.c_str());
  }
}

Status AddSecrets(const backup::Repository& repository, const Secrets& secrets,
                  backup::Options& options) {
  const auto missing = [](const std::string& files) {
    return WrongState("the repository needs " + files)
        .WithHint(
            "A member keeps secrets in the folder backup of its state directory, and those of a "
            "second repository in backup/second. Other commands take --secrets DIRECTORY.");
  };
  if (options.contains("repo1-s3-bucket")) {
    if (secrets.s3_key.empty() || secrets.s3_key_secret.empty()) {
      return missing("the files s3-key and s3-key-secret");
    }
    options["repo1-s3-key"] = secrets.s3_key;
    options["repo1-s3-key-secret"] = secrets.s3_key_secret;
  }
  if (!repository.encrypted) {
    return Status::Ok();
  }
  if (secrets.passphrase.empty()) {
    return missing("the file passphrase");
  }
  options["repo1-cipher-type"] = "aes-256-cbc";
  if (!backup::IsOwnStanza(repository.stanza)) {
    options["repo1-cipher-pass"] = secrets.passphrase;
    return Status::Ok();
  }
  // pgBackRest's own derivation is one round of SHA-1.
  const Result<std::string> key = DeriveKey(secrets.passphrase, repository.stanza);
  options["repo1-cipher-pass"] = key.ok() ? ToHex(key.value()) : "";
  return key.status();
}

Result<std::string> ChooseStanza(std::string_view listing, const std::string& wanted) {
  std::vector<std::string> all;
  std::vector<std::string> fitting;
  while (!listing.empty()) {
    const std::string& name = all.emplace_back(backup::TakeLine(listing));
    if (wanted.empty() || name == wanted ||
        (backup::IsOwnStanza(name) && name.substr(0, name.rfind('-')) == wanted)) {
      fitting.push_back(name);
    }
  }
  if (fitting.size() == 1) {
    return fitting.front();
  }
  // No other word could choose this one.
  if (std::erase(fitting, wanted) != 0) {
    Warn("using stanza " + wanted + "; the clusters of that name have " + JoinWords(fitting, ", "));
    return wanted;
  }
  if (all.empty()) {
    return InvalidArgument("there is no backup repository at this location")
        .WithHint("Check --repository, and that it is mounted.");
  }
  return InvalidArgument(fitting.empty() ? "the repository has no such stanza"
                                         : "the repository has backups of several clusters")
      .WithHint("Give --stanza with one of: " + JoinWords(all, ", "));
}

std::string EndOfFile(const fs::path& file) {
  constexpr std::streamoff kBytes = 4096;
  std::ifstream in(file, std::ios::ate);
  in.seekg(std::max<std::streamoff>(std::streamoff(in.tellg()) - kBytes, 0));
  return {std::istreambuf_iterator<char>(in), {}};
}

// Of a damaged file, whatever could be read. pgquorum itself stores only Zstandard.
Result<std::string> Decompress(const fs::path& file, std::string stored, uint64_t size) {
  if (file.extension() == ".zst") {
    std::string plain(size, '\0');
    ZSTD_decompress(plain.data(), plain.size(), stored.data(), stored.size());
    return plain;
  }
  if (!file.has_extension()) {
    return stored;
  }
  Command command;
  command.argv = {file.extension() == ".gz"    ? "gzip"
                  : file.extension() == ".bz2" ? "bzip2"
                                               : "lz4",
                  "-dc"};
  command.input = std::move(stored);
  Result<Outcome> outcome = Run(command);
  if (!outcome.ok() || outcome.value().exit_code == kNotFoundExit) {
    return SystemError("the repository's WAL needs the program " + command.argv[0])
        .WithHint("Install it in the PATH.");
  }
  return std::move(outcome.value().out);
}

std::string Sha1Hex(const std::string& bytes) {
  std::string digest(SHA_DIGEST_LENGTH, '\0');
  SHA1(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
       reinterpret_cast<unsigned char*>(digest.data()));
  return ToHex(digest);
}

}  // namespace

Status PgBackRest::Configure(const fs::path& config, const backup::Repository& repository,
                             const Secrets& secrets, backup::Options options) {
  Result<backup::Options> location = backup::ParseLocation(repository.location);
  if (!location.ok()) {
    return location.status();
  }
  options.merge(location.value());
  options.insert({{"lock-path", config.parent_path()},
                  {"log-level-file", "off"},
                  {"log-timestamp", "n"},
                  {"log-level-console", "off"},
                  {"log-level-stderr", "warn"}});
  const Status complete = AddSecrets(repository, secrets, options);
  const Result<std::string> text = complete.ok() ? backup::FormatConfig(options) : complete;
  return text.ok() ? WriteFile(config, text.value()) : text.status();
}

Result<PgBackRest> PgBackRest::Open(const std::string& location, const std::string& stanza,
                                    const Secrets& secrets, const fs::path& scratch) {
  const fs::path config = scratch / "pgbackrest.conf";
  backup::Repository repository = {0, location, "", false};
  Status status = Configure(config, repository, secrets, {});
  const Result<std::string> listing =
      status.ok()
          ? PgBackRest(config, "", scratch).Call({"repo-ls", "backup"}, "read the repository")
          : status;
  const Result<std::string> chosen = listing.ok() ? ChooseStanza(listing.value(), stanza) : listing;
  if (!chosen.ok()) {
    return chosen.status();
  }
  repository.stanza = chosen.value();
  repository.encrypted = !secrets.passphrase.empty();
  // The passphrase may be there for backup files alone.
  if (repository.encrypted) {
    const Result<std::string> info =
        PgBackRest(config, "", scratch)
            .Call({"repo-get", "backup/" + repository.stanza + "/backup.info"},
                  "read the repository");
    if (info.ok() && info.value().starts_with("[backrest]")) {
      Warn("the repository is not encrypted, so the passphrase is not used");
      repository.encrypted = false;
    }
  }
  status = Configure(config, repository, secrets, {});
  PgBackRest opened(config, repository.stanza, scratch);
  opened.encrypted_ = repository.encrypted;
  return status.ok() ? Result<PgBackRest>(std::move(opened)) : status;
}

std::string PgBackRest::Version() {
  Command ask;
  ask.argv = {"pgbackrest", "version"};
  const Result<Outcome> version = Run(ask);
  return version.ok() ? OneLine(version.value().out) : "pgBackRest";
}

Command PgBackRest::Prepare(const std::vector<std::string>& arguments) const {
  ForgetPgBackRestEnvironment();
  Command command;
  command.argv = {"pgbackrest", "--config=" + config_.string()};
  if (!stanza_.empty()) {
    command.argv.push_back("--stanza=" + stanza_);
  }
  command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
  command.environment = {{"TZ", "UTC"}};  // of labels
  if (geteuid() == 0) {  // root only reads a repository, which pgBackRest 2.59 refuses without this
    command.environment.emplace_back("PGBACKREST_ALLOW_ROOT", "y");
  }
  return command;
}

Result<std::string> PgBackRest::Finish(const Command& command, const std::string& what) {
  const Result<Outcome> outcome = Run(command);
  if (!outcome.ok() || outcome.value().ok()) {
    return outcome.ok() ? Result<std::string>(outcome.value().out) : outcome.status();
  }
  if (outcome.value().exit_code == kNotFoundExit) {
    return SystemError("the program pgbackrest is not in the PATH")
        .WithHint("Install pgBackRest 2.45 or later: apt-get install pgbackrest");
  }
  constexpr int kUnsupportedVersionExit = 46;
  if (outcome.value().exit_code == kUnsupportedVersionExit) {
    return Status::Error("0A000", Version() + " is too old for this version of PostgreSQL")
        .WithDetail("PostgreSQL 16 needs pgBackRest 2.48, 17 needs 2.54, and 18 needs 2.57.")
        .WithHint("Install a newer one on every data node, or use pgquorum backup --output.");
  }
  const std::string said = ErrorReason(outcome.value().err);
  const bool damaged = std::ranges::count(kDamageExits, outcome.value().exit_code) != 0;
  return Status::Error(damaged ? kDataCorrupted : kSystemError, "could not " + what)
      .WithDetail(said.empty() ? "pgbackrest ended with exit code " +
                                     std::to_string(outcome.value().exit_code) + "."
                               : "pgbackrest: " + said);
}

Status PgBackRest::FinishWithProgress(Command command, const std::string& what,
                                      const std::string& phase,
                                      const ProgressSink& progress) const {
  const fs::path logs = scratch_ / "log";
  RemoveQuietly(logs, true);
  const fs::path log = logs / (stanza_ + "-" + command.argv[3] + ".log");
  std::error_code error;
  fs::create_directory(logs, error);
  command.argv.insert(command.argv.end(),
                      {"--log-level-file=detail", "--log-path=" + logs.string()});
  uint32_t percent = 0;
  progress(phase, percent);
  command.while_waiting = [&, also = command.while_waiting] {
    percent = backup::LastPercent(EndOfFile(log)).value_or(percent);
    progress(phase, percent);
    if (also) {
      also();
    }
  };
  return Finish(command, what).status();
}

Status PgBackRest::Push(const fs::path& file) const {
  return Call({"archive-push", file}, "write to the repository").status();
}

Result<std::string> PgBackRest::ReadArchived(const std::string& path,
                                             const std::string& name) const {
  return Call({"repo-get", "archive/" + stanza_ + "/" + path},
              "read " + name + " from the repository");
}

Result<std::string> PgBackRest::ReadWalFile(const backup::Catalog& catalog,
                                            const std::string& name) const {
  const fs::path path = catalog.wal_files.at(name);
  Result<std::string> file = ReadArchived(path, name);
  if (!file.ok() || path.filename() == name) {
    return file;
  }
  file = Decompress(path, std::move(file).value(), catalog.segment_size);
  if (file.ok() && path.stem() != name + "-" + Sha1Hex(file.value())) {
    return Status::Error(kDataCorrupted, "segment " + name + " is damaged in the repository");
  }
  return file;
}

Result<std::optional<backup::ClusterDescription>> PgBackRest::ReadDescription(
    const backup::Catalog& catalog, backup::Lsn lsn) const {
  const auto found = std::find_if(catalog.descriptions.rbegin(), catalog.descriptions.rend(),
                                  [lsn](const auto& one) { return one.second <= lsn; });
  if (found == catalog.descriptions.rend()) {
    return std::optional<backup::ClusterDescription>();
  }
  const std::string name = backup::DescriptionFileName(found->first, found->second);
  const Result<std::string> bytes = ReadArchived(catalog.archive_id + "/" + name, name);
  auto description = bytes.ok() ? backup::UnsealDescription(bytes.value()) : std::nullopt;
  if (!description) {
    return bytes.ok() ? Status::Error(kDataCorrupted, name + " is damaged in the repository")
                      : bytes.status();
  }
  return description;
}

Result<std::string> PgBackRest::ListArchive(const std::string& archive_id,
                                            Segments segments) const {
  if (segments == Segments::kList) {
    return Call({"repo-ls", "archive/" + stanza_, "--recurse"}, "list the archive");
  }
  Result<std::string> names =
      Call({"repo-ls", "archive/" + stanza_ + "/" + archive_id}, "list the archive");
  if (!names.ok()) {
    return names;
  }
  std::string paths;
  for (std::string_view rest = names.value(); !rest.empty();) {
    paths.append(archive_id).append("/").append(backup::TakeLine(rest)).append("\n");
  }
  return paths;
}

Result<backup::Catalog> PgBackRest::ReadCatalog(Segments segments) const {
  const Result<std::string> info = Call({"info", "--output=json"}, "read the repository");
  Result<backup::Catalog> read = info.ok() ? backup::ParseInfo(info.value()) : info.status();
  if (!read.ok()) {
    return read.status().WithHint(
        "Check that it is mounted, and the passphrase if it is encrypted.");
  }
  // After the backups, so that it has the WAL of each.
  const Result<std::string> listing = ListArchive(read.value().archive_id, segments);
  const Result<std::string> folders =
      listing.ok() ? Call({"repo-ls", "backup/" + stanza_}, "list the backups") : listing.status();
  if (!folders.ok()) {
    return folders.status();
  }
  backup::Catalog& catalog = read.value();
  backup::AddBackupListing(folders.value(), catalog);
  backup::AddWalListing(listing.value(), catalog);
  if (const std::string name = archive::HistoryFileName(catalog.history.timeline);
      catalog.wal_files.contains(name)) {
    const Result<std::string> text = ReadWalFile(catalog, name);
    const Result<backup::History> history =
        text.ok() ? backup::ParseHistoryFile(catalog.history.timeline, text.value())
                  : text.status();
    if (!history.ok()) {
      return history.status();
    }
    catalog.history = history.value();
  }
  catalog.TraceWal();
  return read;
}

}  // namespace pgquorum::cli
