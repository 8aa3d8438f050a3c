#include "extension/boot/data_layout.h"

#include "extension/boot/clone_spaces.h"

namespace pgquorum::boot {

namespace {

namespace fs = std::filesystem;

template <typename Predicate>
Status MoveMatching(const fs::path& from, const fs::path& to, Predicate matches) {
  const Result<std::vector<std::string>> names = ListDirectory(from);
  if (!names.ok()) {
    return names.status();
  }
  std::error_code error;
  fs::create_directory(to, from.parent_path(), error);  // with the server's permissions
  for (const std::string& name : names.value()) {
    if (Status moved = matches(name) ? MoveIfThere(from / name, to / name) : Status::Ok();
        !moved.ok()) {
      return moved;
    }
  }
  return Status::Ok();
}

}  // namespace

Result<std::vector<std::string>> ListDirectory(const fs::path& directory) {
  std::vector<std::string> names;
  std::error_code error;
  for (fs::directory_iterator at(directory, error), end; !error && at != end; at.increment(error)) {
    names.push_back(at->path().filename().string());
  }
  if (error && error != std::errc::no_such_file_or_directory) {
    return FileFailed("read directory", directory, error);
  }
  return names;
}

Status MoveIfThere(const fs::path& from, const fs::path& to) {
  std::error_code error;
  if (fs::symlink_status(from, error).type() == fs::file_type::not_found) {
    return Status::Ok();
  }
  fs::rename(from, to, error);
  if (error == std::errc::cross_device_link &&
      fs::copy_file(from, to, fs::copy_options::overwrite_existing, error)) {
    fs::remove(from, error);
  }
  return error ? FileFailed("move", from, error) : Status::Ok();
}

Status MoveDatabaseEntries(const fs::path& from, const fs::path& to) {
  for (std::string_view name : kDatabaseEntries) {
    if (Status moved = MoveIfThere(from / name, to / name); !moved.ok()) {
      return moved;
    }
  }
  return Status::Ok();
}

Status MoveSharedCatalogs(const fs::path& from, const fs::path& to) {
  return MoveMatching(from / kGlobalDirectory, to / kGlobalDirectory,
                      [](std::string_view name) { return name != kControlFile; });
}

Status MoveWal(const fs::path& from, const fs::path& to, std::string_view first_segment) {
  const auto matches = [first_segment](std::string_view name) {
    const std::size_t digits = std::min(name.find_first_not_of("0123456789ABCDEF"), name.size());
    return digits == 24 ? name.substr(8, 16) >= first_segment
                        : digits == 8 && name.substr(8).starts_with(".history");
  };
  Status status = MoveMatching(from, to, matches);
  return status.ok() ? MoveMatching(from / "archive_status", to / "archive_status", matches)
                     : status;
}

}  // namespace pgquorum::boot

#include "base/pure.h"
