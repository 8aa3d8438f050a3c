#include "cachefusion/storage/mount_options.h"

#include <mntent.h>

#include <memory>
#include <string_view>

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

bool IsSafeMount(const mntent& mount) {
  const auto has = [&](const char* option) { return hasmntopt(&mount, option) != nullptr; };
  const std::string_view type = mount.mnt_type;
  return (type != "nfs" && type != "nfs4") ||
         (has("hard") && has("noac") && has("lookupcache=none"));
}

}  // namespace

Status CheckMountOptions(const std::string& directory, const std::string& table) {
  const std::unique_ptr<FILE, int (*)(FILE*)> mounts(setmntent(table.c_str(), "r"), endmntent);
  if (!mounts) {
    return Status::Error("58030", "could not open \"" + table + "\"");
  }
  Status status;
  std::size_t longest = 0;
  mntent mount = {};
  std::string line(BUFSIZ, '\0');
  while (getmntent_r(mounts.get(), &mount, line.data(), BUFSIZ) != nullptr) {
    const std::string point = mount.mnt_dir;
    if (point.size() >= longest && (point == "/" || (directory + "/").starts_with(point + "/"))) {
      longest = point.size();
      status =
          IsSafeMount(mount)
              ? Status::Ok()
              : Status::Error("55000", "the fusion storage is on an NFS mount with unsafe options")
                    .WithDetail(point + " is mounted with " + mount.mnt_opts + ".")
                    .WithHint("Mount it with hard,noac,lookupcache=none.");
    }
  }
  return status;
}

}  // namespace pgquorum::fusion
