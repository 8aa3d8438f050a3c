// The one way in which a file is replaced: temporary file, sync, rename, sync of the directory.
// After a failure or a crash the file has its old or its new content, whole.
//
// WriteAtomically() (file.h) and WriteFileDurably() (files.h) are its short forms. Errors are those
// of file.h.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/storage/file.h"

namespace pgquorum {

inline constexpr std::string_view kErrFileExists = "58P02";

// For directories in which a name that ends with ".tmp" may be somebody else's.
inline constexpr std::string_view kOwnTemporarySuffix = ".pgquorum-tmp";

struct ReplaceOptions {
  uint32_t mode = 0600;              // exactly, whatever the umask
  std::string_view suffix = ".tmp";  // of the temporary file
  // If not, nothing waits for the disk: readers see whole files, but a power loss may leave any
  // content.
  bool durable = true;
};

// A temporary file that a crash has left is removed, never reused; a failure leaves none.
Status ReplaceFile(const std::string& path, std::string_view content,
                   const ReplaceOptions& options = {});
// The same for content that does not fit into memory: `fill` writes it.
Status ReplaceFileWith(const std::string& path, const std::function<Status(File&)>& fill,
                       const ReplaceOptions& options);

// The last steps, on any file system: syncs and closes `file`, and durably renames it.
Status InstallFile(FileSystem& fs, std::unique_ptr<File> file, const std::string& temporary,
                   const std::string& path);

// An empty file with exactly this mode, which its Sync() makes durable too. kErrFileExists if
// anything has the name, even a symbolic link.
Result<std::unique_ptr<File>> CreateNewFile(const std::string& path, uint32_t mode = 0600);

// The directory that holds the name; "." for a bare one.
std::string ParentDirectory(const std::string& path);

}  // namespace pgquorum

#include "base/pure.h"
