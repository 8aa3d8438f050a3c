#include "cli/backup/backup_file.h"

#include <unistd.h>

#include <algorithm>
#include <fstream>

#include "base/storage/replace_file.h"
#include "cli/backup/progress_line.h"
#include "cli/backup/sealed_file.h"
#include "cli/common/nodes.h"
#include "base/storage/files.h"
#include "cli/backup/file_chain.h"
#include "cli/backup/scratch.h"

namespace pgquorum::cli {
namespace {

constexpr char kExportFacts[] = R"(
SELECT (SELECT count(*) FROM pg_catalog.pg_tablespace WHERE oid >= 16384) AS tablespaces,
       EXISTS (SELECT FROM system.fusion_storage) AS fusion,
       pg_catalog.current_setting('summarize_wal', true) AS summarize_wal,
       (SELECT sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database
        WHERE pg_catalog.has_database_privilege(oid, 'CONNECT'))::bigint AS bytes)";

// The size of the databases, roughly.
Result<uint64_t> CheckCanExport(Connection& connection, bool incremental) {
  const Result<Rows> facts = AskMember(connection, kExportFacts);
  if (!facts.ok()) {
    return facts.status();
  }
  if (facts.value().Text(0, "fusion") == "t") {
    return Status::Error("0A000", "a backup file cannot hold fusion tables")
        .WithHint("Use a repository, or system.fusion_backup().");
  }
  if (facts.value().Text(0, "tablespaces") != "0") {
    return Status::Error("0A000", "a backup file cannot hold tablespaces")
        .WithHint("Use a repository: system.configure_backup().");
  }
  if (incremental && facts.value().Text(0, "summarize_wal") != "on") {
    return WrongState("the server does not track changed blocks")
        .WithHint("Call system.set_parameter('summarize_wal', 'on'), and take a new full backup.");
  }
  return std::stoull("0" + facts.value().Text(0, "bytes"));
}

// A directory with the manifest of that file.
Result<Scratch> ExtractManifest(const std::string& path, const Secrets& secrets) {
  std::error_code error;
  Result<BackupFile> file = BackupFile::Open(path);
  Result<Scratch> scratch =
      file.ok() ? Scratch::Create(fs::temp_directory_path(error)) : file.status();
  if (!scratch.ok()) {
    return scratch;
  }
  ProgressLine line;
  const Status unpacked = file.value().Unpack(
      secrets, scratch.value().path(),
      [&](const std::string& phase, uint32_t percent) { line.Show(phase, percent); },
      kBackupManifest);
  return unpacked.ok() ? std::move(scratch) : unpacked;
}

Status WriteBackup(const Installation& installation, const Connection& connection,
                   const std::optional<std::string>& base, uint64_t expected,
                   const Secrets& secrets, FileCipher cipher, std::ostream& file) {
  SealedWriter writer(file);
  Status written = writer.Begin(secrets.passphrase, cipher);
  ProgressLine line;
  uint64_t bytes = 0;
  Command command;
  command.argv = {installation.Program("pg_basebackup"),
                  "--format=tar",
                  "--pgdata=-",
                  "--wal-method=fetch",
                  "--checkpoint=fast",
                  "--manifest-checksums=none",
                  "--no-password"};
  const auto manifest = base ? std::optional(ExtractManifest(*base, secrets)) : std::nullopt;
  if (manifest) {
    if (!manifest->ok()) {
      return manifest->status();
    }
    command.argv.push_back("--incremental=" +
                           (manifest->value().path() / kBackupManifest).string());
  }
  command.environment = ConninfoEnvironment(connection.Conninfo());
  command.on_output = [&](std::string_view more) {
    written = written.ok() ? writer.Write(more) : written;
    bytes += more.size();
    line.Show("copying files",
              static_cast<uint32_t>(std::min<uint64_t>(bytes * 100 / (expected + 1), 99)));
    return written.ok();
  };
  Status copied = RunOrFail(command, "take the base backup").status();
  if (!written.ok() || !copied.ok()) {
    return written.ok()
               ? std::move(copied).WithHint(
                     base ? "Take a full backup: this node may not know all changes since the base."
                          : "The role needs REPLICATION, and a line for it in pg_hba.conf.")
               : written;
  }
  return writer.End();
}

}  // namespace

Result<Output> ExportBackup(const Arguments& arguments, const std::optional<std::string>& base) {
  if (arguments["no_wait"].flag) {
    return InvalidArgument("--no-wait cannot be combined with --output");
  }
  const fs::path path = Absolute(arguments["output"].text);
  const Result<Secrets> secrets = Secrets::OfOption(arguments["secrets"].text);
  const Result<Installation> installation = secrets.ok() ? FindInstallation("") : secrets.status();
  if (!installation.ok()) {
    return installation.status();
  }
  if (Status supported = CheckIncrementalSupport(installation.value()); base && !supported.ok()) {
    return supported;
  }
  if (arguments["secrets"].given && secrets.value().passphrase.empty()) {
    return InvalidArgument("the directory of --secrets has no file passphrase");
  }
  Result<Connection> connection = arguments.Connect();
  const Result<uint64_t> size =
      connection.ok() ? CheckCanExport(connection.value(), base.has_value()) : connection.status();
  if (!size.ok()) {
    return size.status();
  }
  const Result<std::unique_ptr<File>> created = CreateNewFile(path);
  if (!created.ok()) {
    return created.status();
  }
  CatchInterrupts();
  const FileCipher cipher = arguments["encryption_algorithm"].text == "chacha20-poly1305"
                                ? FileCipher::kChaCha20Poly1305
                                : FileCipher::kAes256Gcm;
  std::ofstream file(path, std::ios::binary);
  Status status = WriteBackup(installation.value(), connection.value(), base, size.value(),
                              secrets.value(), cipher, file);
  status = status.ok() ? created.value()->Sync() : status;
  status = status.ok() ? identity::SyncDirectory(path.parent_path()) : status;
  if (!status.ok()) {
    RemoveQuietly(path, true);
    return status;
  }
  const bool encrypted = !secrets.value().passphrase.empty();
  return Message(
      "wrote " + path.string() + (encrypted ? ", encrypted" : ", not encrypted (see --secrets)"),
      {{"file", path}, {"encrypted", encrypted}});
}

}  // namespace pgquorum::cli
