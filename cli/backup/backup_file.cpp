#include "cli/backup/backup_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>

#include "cli/backup/progress_line.h"
#include "cli/backup/sealed_file.h"
#include "cli/nodes.h"
#include "cluster/identity/files.h"

namespace pgquorum::cli {
namespace {

constexpr char kExportFacts[] = R"(
SELECT (SELECT count(*) FROM pg_catalog.pg_tablespace WHERE oid >= 16384) AS tablespaces,
       EXISTS (SELECT FROM system.fusion_storage) AS fusion,
       (SELECT sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database
        WHERE pg_catalog.has_database_privilege(oid, 'CONNECT'))::bigint AS bytes)";

// The size of the databases, roughly.
Result<uint64_t> CheckCanExport(Connection& connection) {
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
  return std::stoull("0" + facts.value().Text(0, "bytes"));
}

Status WriteBackup(const Installation& installation, const Connection& connection,
                   uint64_t expected, const Secrets& secrets, FileCipher cipher,
                   std::ostream& file) {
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
                  "--no-manifest",
                  "--no-password"};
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
    return written.ok() ? std::move(copied).WithHint(
                              "The role needs REPLICATION, and a line for it in pg_hba.conf.")
                        : written;
  }
  return writer.End();
}

}  // namespace

Result<Output> ExportBackup(const Arguments& arguments) {
  const fs::path path = Absolute(arguments["output"].text);
  const Result<Secrets> secrets = Secrets::OfOption(arguments["secrets"].text);
  const Result<Installation> installation = secrets.ok() ? FindInstallation("") : secrets.status();
  if (!installation.ok()) {
    return installation.status();
  }
  if (arguments["secrets"].given && secrets.value().passphrase.empty()) {
    return InvalidArgument("the directory of --secrets has no file passphrase");
  }
  Result<Connection> connection = arguments.Connect();
  const Result<uint64_t> size =
      connection.ok() ? CheckCanExport(connection.value()) : connection.status();
  if (!size.ok()) {
    return size.status();
  }
  const int fd = open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) {
    return SystemErrorErrno("could not create " + path.string());
  }
  CatchInterrupts();
  const FileCipher cipher = arguments["encryption_algorithm"].text == "chacha20-poly1305"
                                ? FileCipher::kChaCha20Poly1305
                                : FileCipher::kAes256Gcm;
  std::ofstream file(path, std::ios::binary);
  Status status = WriteBackup(installation.value(), connection.value(), size.value(),
                              secrets.value(), cipher, file);
  if (status.ok()) {
    status = fsync(fd) == 0 ? identity::SyncDirectory(path.parent_path())
                            : SystemErrorErrno("could not write " + path.string());
  }
  close(fd);
  if (!status.ok()) {
    RemoveQuietly(path, true);
    return status;
  }
  const bool encrypted = !secrets.value().passphrase.empty();
  return Message(
      "wrote " + path.string() + (encrypted ? ", encrypted" : ", not encrypted (see --secrets)"),
      {{"file", path}, {"encrypted", encrypted}});
}

Status UnpackBackup(std::istream& file, uint64_t file_bytes, const Secrets& secrets,
                    const fs::path& data, const ProgressSink& progress) {
  SealedReader reader(file);
  Status read = reader.Begin(secrets.passphrase);
  const auto next = [&] {
    const Result<std::string> bytes = read.ok() ? reader.Read() : read;
    read = bytes.status();
    const auto offset = static_cast<uint64_t>(std::max<std::streamoff>(file.tellg(), 0));
    progress("reading the file",
             offset == 0 ? 100 : static_cast<uint32_t>(offset * 100 / (file_bytes + 1)));
    return bytes.ok() ? bytes.value() : "";
  };
  Status unpacked;
  if (read.ok() && !data.empty()) {
    Command tar;
    tar.argv = {"/usr/bin/env", "tar", "--extract", "--no-same-owner", "--directory", data};
    tar.more_input = next;
    unpacked = RunOrFail(tar, "unpack the backup").status();
  }
  // tar may stop reading before the last chunk.
  while (unpacked.ok() && !next().empty()) {
  }
  return read.ok() ? unpacked : read;
}

}  // namespace pgquorum::cli
