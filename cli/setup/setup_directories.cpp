#include "cli/setup/setup_directories.h"

#include <system_error>

#include <sys/stat.h>
#include <unistd.h>

#include "cli/common/console.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

constexpr char kLostAndFound[] = "lost+found";
constexpr char kWal[] = "pg_wal";

std::vector<fs::path> Entries(const fs::path& directory, std::error_code& error) {
  std::vector<fs::path> entries;
  for (const auto& entry : fs::directory_iterator(directory, error)) {
    entries.push_back(entry.path());
  }
  return entries;
}

bool IsUnused(const fs::path& directory, bool may_hold_wal) {
  std::error_code error;
  for (const fs::path& entry : Entries(directory, error)) {
    if (entry.filename() != kLostAndFound &&
        !(may_hold_wal && entry.filename() == kWal && IsUnused(entry, false))) {
      return false;
    }
  }
  return !error || !Exists(directory);
}

// The path, or its nearest parent that exists.
fs::path FirstExisting(fs::path path) {
  while (!Exists(path) && path.has_relative_path()) {
    path = path.parent_path();
  }
  return path;
}

Status LostAndFoundError(const fs::path& path) {
  return WrongState("could not remove " + path.string())
      .WithDetail("Base backups and rewinds fail on a lost+found that the server cannot read.")
      .WithHint("Move its files away, or use a directory below the mount point.");
}

// `option` chooses another directory.
Status CheckUsable(const fs::path& directory, const Account& account, const std::string& option) {
  const fs::path existing = FirstExisting(directory);
  const std::string hint =
      "Create it for account " + account.name + ", or choose another with " + option + ".";
  struct stat info {};
  if (stat(existing.c_str(), &info) != 0 || !S_ISDIR(info.st_mode)) {
    return InvalidArgument(existing.string() + " is not a directory");
  }
  if (existing == directory && info.st_uid != account.uid &&
      (geteuid() != 0 || !IsUnused(directory, true))) {
    return InvalidArgument("directory " + directory.string() + " belongs to another account")
        .WithHint(hint);
  }
  if (access(existing.c_str(), W_OK | X_OK) != 0) {
    return SystemErrorErrno("could not create " +
                            std::string(existing == directory ? "files in " : "directory ") +
                            directory.string())
        .WithHint(hint);
  }
  std::error_code unreadable;
  return Entries(directory / kLostAndFound, unreadable).empty()
             ? Status::Ok()
             : LostAndFoundError(directory / kLostAndFound);
}

// Only an empty one goes. fsck creates it again when it needs one.
Status RemoveLostAndFound(const fs::path& directory, UndoLog& undo) {
  const fs::path path = directory / kLostAndFound;
  if (!Exists(path)) {
    return Status::Ok();
  }
  if (rmdir(path.c_str()) != 0) {
    return LostAndFoundError(path);
  }
  Say("removed the empty " + path.string() + ": base backups and rewinds would fail on it");
  undo.Add([path] {
    const AsRoot root;
    return identity::MakeDirectory(path);
  });
  return Status::Ok();
}

// Leaves `keep`, a name in the directory.
Status RemoveContent(const fs::path& directory, const std::string& keep) {
  std::error_code error;
  for (const fs::path& entry : Entries(directory, error)) {
    if (!error && entry.filename() != keep) {
      fs::remove_all(entry, error);
    }
  }
  return error ? SystemError("could not empty " + directory.string() + ": " + error.message())
               : Status::Ok();
}

// Undoes Claim() for a directory that did not exist: it goes, with its parents below `existing`.
Status RemoveCreated(fs::path path, const fs::path& existing) {
  const AsRoot root;
  for (; path != existing; path = path.parent_path()) {
    // Another node's directories may have appeared in a parent.
    if (rmdir(path.c_str()) != 0 && errno != ENOENT && errno != ENOTEMPTY) {
      return SystemErrorErrno("could not remove directory " + path.string());
    }
  }
  return Status::Ok();
}

Status SetOwnerAndMode(const fs::path& path, uid_t uid, gid_t gid, mode_t mode) {
  const AsRoot root;
  const bool set = (geteuid() != 0 || chown(path.c_str(), uid, gid) == 0) &&
                   chmod(path.c_str(), mode & 07777) == 0;
  return set ? Status::Ok() : SystemErrorErrno("could not set the permissions of " + path.string());
}

// Makes an unused directory, or a missing one, the account's alone.
Status Claim(const fs::path& directory, const Account& account, UndoLog& undo) {
  const AsRoot root;
  struct stat before {};
  Status status;
  if (stat(directory.c_str(), &before) == 0) {
    undo.Add(
        [=] { return SetOwnerAndMode(directory, before.st_uid, before.st_gid, before.st_mode); });
    status = SetOwnerAndMode(directory, account.uid, account.gid, 0700);
  } else {
    undo.Add(
        [=, existing = FirstExisting(directory)] { return RemoveCreated(directory, existing); });
    status = EnsurePrivateDirectory(directory, account.uid, account.gid);
  }
  if (status.ok()) {
    status = RemoveLostAndFound(directory, undo);
  }
  if (status.ok()) {
    undo.Add([=, keep = Exists(directory / kWal) ? kWal : ""] {
      return RemoveContent(directory, keep);
    });
  }
  return status;
}

Status CheckWalDirectory(const SetupPlan& plan) {
  if (plan.wal.empty()) {
    const bool mounted = !plan.adopting && Exists(plan.data / kWal);
    return mounted ? CheckUsable(plan.data / kWal, plan.account, "--data") : Status::Ok();
  }
  if (plan.adopting || Exists(plan.data / kWal)) {
    return InvalidArgument("--waldir cannot be used: " + (plan.data / kWal).string() + " exists")
        .WithHint("Leave out --waldir to keep the WAL where it is.");
  }
  if (!IsUnused(plan.wal, false)) {
    return WrongState("WAL directory " + plan.wal.string() + " is not empty");
  }
  return CheckUsable(plan.wal, plan.account, "--waldir");
}

}  // namespace

bool IsUnusedDataDirectory(const fs::path& data) {
  return IsUnused(data, true);
}

Status CheckDirectories(const SetupPlan& plan) {
  if (Exists(plan.data / identity::kMarkerFile)) {
    return WrongState(plan.data.string() + " belongs to a cluster already")
        .WithDetail("It holds the file " + std::string(identity::kMarkerFile) + ".");
  }
  if (!IsUnused(plan.state, false)) {
    return WrongState("state directory " + plan.state.string() + " is not empty")
        .WithHint(
            "It may hold the identity and vote of another node. Remove it only when that node "
            "is gone for good, or choose another with --state-directory.");
  }
  Status status = CheckUsable(plan.data, plan.account, "--data");
  if (status.ok()) {
    status = CheckUsable(plan.state, plan.account, "--state-directory");
  }
  return status.ok() ? CheckWalDirectory(plan) : status;
}

Status CreateDirectories(const SetupPlan& plan, UndoLog& undo) {
  const fs::path wal = plan.wal.empty() ? plan.data / kWal : plan.wal;
  Status status =
      plan.adopting ? RemoveLostAndFound(plan.data, undo) : Claim(plan.data, plan.account, undo);
  if (status.ok() && !plan.adopting && (!plan.wal.empty() || Exists(wal))) {
    status = Claim(wal, plan.account, undo);
  }
  return status.ok() ? Claim(plan.state, plan.account, undo) : status;
}

Status FillDataDirectory(const SetupPlan& plan, const DirectoryFiller& fill,
                         const std::string& what) {
  // Beside a volume for pg_wal, the empty directory is one inside.
  const bool staged = Exists(plan.data / kWal);
  const fs::path target = staged ? plan.data / "pgquorum-setup" : plan.data;
  const fs::path wal = staged ? plan.data / kWal : plan.wal;
  if (Status s = fill(target, wal); !s.ok() || !staged) {
    return s;
  }
  std::error_code error;
  for (const fs::path& entry : Entries(target, error)) {
    if (!error && entry.filename() != kWal) {
      fs::rename(entry, plan.data / entry.filename(), error);
    }
  }
  if (!error) {
    fs::remove_all(target, error);  // holds only the link to pg_wal
  }
  return error ? SystemError("could not " + what + ": " + error.message())
               : identity::SyncDirectory(plan.data);
}

Status FillDataDirectory(const SetupPlan& plan, Command command, const std::string& what) {
  const auto run = [&](const fs::path& target, const fs::path& wal) {
    command.argv.push_back("--pgdata=" + target.string());
    if (!wal.empty()) {
      command.argv.push_back("--waldir=" + wal.string());
    }
    return RunOrFail(command, what).status();
  };
  return FillDataDirectory(plan, run, what);
}

}  // namespace pgquorum::cli
