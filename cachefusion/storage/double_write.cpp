#include "cachefusion/storage/double_write.h"

#include <algorithm>
#include <cstring>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kRoomPages = 128;  // copied together, or read at once

// Calls `write` for each run of pages of which each `follows` the one before it. Those that lie
// scattered in memory are copied together.
template <typename Follows, typename Write>
Status WriteRuns(const std::vector<PageImage>& pages, Follows follows, Write write) {
  std::unique_ptr<PageRoom[]> room;
  auto goes_on = [&](std::size_t i) {
    return i < pages.size() && follows(pages[i - 1].id, pages[i].id);
  };
  for (std::size_t first = 0, end = 0; first < pages.size(); first = end) {
    const char* bytes = pages[first].page;
    end = first + 1;
    while (goes_on(end) && pages[end].page == pages[end - 1].page + kPageBytes) {
      ++end;
    }
    if (end - first < kRoomPages && goes_on(end)) {
      if (room == nullptr) {
        room = std::make_unique_for_overwrite<PageRoom[]>(std::min(kRoomPages, pages.size()));
      }
      end = first;
      do {
        std::memcpy(room[end - first].bytes, pages[end].page, kPageBytes);
        ++end;
      } while (end - first < kRoomPages && goes_on(end));
      bytes = room[0].bytes;
    }
    Status written = write(first, std::string_view(bytes, (end - first) * kPageBytes));
    if (!written.ok()) {
      return written;
    }
  }
  return Status::Ok();
}

Status WriteImages(File& file, const std::vector<PageImage>& pages) {
  return WriteRuns(
      pages, [](PageId, PageId) { return true; },
      [&](std::size_t first, std::string_view bytes) {
        return file.Write(kDoubleWriteFirstPage + first * kPageBytes, bytes);
      });
}

// Calls `use` with the images of a batch of `count`, some at a time and without what is missing at
// the file's end: the number of the first one, and they.
template <typename Use>
Status ReadImages(File& file, std::size_t count, Use use) {
  std::vector<PageRoom> images(std::min(kRoomPages, count));
  for (std::size_t first = 0; first < count; first += images.size()) {
    std::size_t pages = std::min(images.size(), count - first);
    Result<std::size_t> got = file.Read(kDoubleWriteFirstPage + first * kPageBytes,
                                        images.front().bytes, pages * kPageBytes);
    if (!got.ok()) {
      return got.status();
    }
    Status used = use(first, std::span(images.data(), got.value() / kPageBytes));
    if (!used.ok()) {
      return used;
    }
  }
  return Status::Ok();
}

// In one file.
bool PlacesFollow(PageId before, PageId id) {
  return id.segment == before.segment && id.block == before.block + 1 &&
         id.block % kSegmentPartBlocks != 0;
}

// Sorted only here, so that the images go out as they lie in memory.
Status WritePlaces(SegmentStore& segments, std::vector<PageImage> pages) {
  std::ranges::sort(pages, {}, &PageImage::id);
  return WriteRuns(pages, PlacesFollow, [&](std::size_t first, std::string_view bytes) {
    return segments.WriteRun(pages[first].id, bytes);
  });
}

// Adds to `repaired` how many places were damaged.
Status RepairPlaces(SegmentStore& segments, const std::vector<PageImage>& images, int& repaired) {
  std::vector<PageRoom> places(images.size());
  for (std::size_t first = 0, end = 0; first < images.size(); first = end) {
    for (end = first + 1;
         end < images.size() && PlacesFollow(images[end - 1].id, images[end].id);) {
      ++end;
    }
    Result<uint32_t> read =
        segments.ReadRun(images[first].id, static_cast<uint32_t>(end - first), places[first].bytes);
    if (!read.ok()) {
      return read.status();
    }
    for (std::size_t i = first; i < end; ++i) {
      if (CheckPage(places[i].bytes, images[i].id) == PageCheck::kDamaged) {
        Status written = segments.Write(images[i].id, images[i].page);
        if (!written.ok()) {
          return written;
        }
        ++repaired;
      }
    }
  }
  return Status::Ok();
}

}  // namespace

Status DoubleWrite::Create(FileSystem& fs, const std::string& directory, InstanceId instance) {
  std::string path = JoinPath(directory, DoubleWriteName(instance));
  Status made = CreateZeroFilled(fs, path, kDoubleWriteFirstPage + kDoubleWritePages * kPageBytes);
  return made.ok() ? fs.SyncDirectory(directory) : made;
}

Result<File*> DoubleWrite::Open() {
  if (file_ == nullptr) {
    Result<std::unique_ptr<File>> file = fs_.Open(path_, OpenMode::kReadWrite);
    if (!file.ok()) {
      return file.status();
    }
    file_ = std::move(file).value();
  }
  return file_.get();
}

Status DoubleWrite::WriteBatch(SegmentStore& segments, const std::vector<PageImage>& pages) {
  Status begun = BeginBatch(segments, pages);
  return begun.ok() ? segments.SyncWrites() : begun;
}

Status DoubleWrite::BeginBatch(SegmentStore& segments, const std::vector<PageImage>& pages) {
  PGQUORUM_CHECK(!pages.empty() && pages.size() <= kLongBatchPages);
  Result<File*> file = Open();
  if (!file.ok()) {
    return file.status();
  }
  bool listed = pages.size() <= kDoubleWritePages;
  ByteWriter list;
  for (const PageImage& image : pages) {
    SealPage(image.page);
    list.U32(HeaderOf(image.page).crc);
  }
  ByteWriter sector;
  sector.U32(static_cast<uint32_t>(pages.size()));
  if (listed) {
    sector.Raw(list.data());
  } else {
    sector.U32(Crc32c(list.data()));
  }
  std::string head = EncodeSector(SectorKind::kDoubleWrite, sector.data(),
                                  listed ? kSectorVersion : kLongBatchSectorVersion);
  head.resize(kDoubleWriteFirstPage);
  Status status = file.value()->Write(0, head);
  if (status.ok()) {
    status = WriteImages(*file.value(), pages);
  }
  if (status.ok()) {
    status = file.value()->Sync();
  }
  if (status.ok()) {
    status = WritePlaces(segments, pages);
  }
  return status;
}

Status DoubleWrite::Clear() {
  Result<File*> file = Open();
  Status status =
      file.ok() ? file.value()->Write(0, std::string(kDoubleWriteFirstPage, '\0')) : file.status();
  return status.ok() ? file.value()->Sync() : status;
}

Result<std::vector<uint32_t>> DoubleWrite::ReadList(File& file) {
  PageRoom head = {};
  Result<std::size_t> got = file.Read(0, head.bytes, kDoubleWriteFirstPage);
  if (!got.ok()) {
    return got.status();
  }
  Result<std::string> payload =
      DecodeSector(SectorKind::kDoubleWrite, std::string_view(head.bytes, kSectorBytes));
  if (!payload.ok()) {
    // Never written, or torn in a batch whose second writes had not begun.
    return payload.status().sqlstate() == kErrDamaged
               ? Result<std::vector<uint32_t>>(std::vector<uint32_t>())
               : payload.status();
  }
  ByteReader in(payload.value());
  std::vector<uint32_t> checksums(in.Count(kLongBatchPages, 0));
  if (checksums.size() <= kDoubleWritePages) {
    for (uint32_t& checksum : checksums) {
      checksum = in.U32();
    }
    return checksums;
  }
  // The images say themselves what their checksums are. Together they are right only when all
  // images were written, and no second write began before.
  Status read = ReadImages(file, checksums.size(), [&](std::size_t first, auto images) {
    for (std::size_t i = 0; i < images.size(); ++i) {
      checksums[first + i] = HeaderOf(images[i].bytes).crc;
    }
    return Status::Ok();
  });
  if (!read.ok()) {
    return read;
  }
  ByteWriter list;
  for (uint32_t checksum : checksums) {
    list.U32(checksum);
  }
  return in.U32() == Crc32c(list.data()) ? checksums : std::vector<uint32_t>();
}

Status DoubleWrite::VisitImages(const std::function<Status(const std::vector<PageImage>&)>& visit) {
  Result<File*> file = Open();
  if (!file.ok()) {
    return file.status();
  }
  Result<std::vector<uint32_t>> checksums = ReadList(*file.value());
  if (!checksums.ok()) {
    return checksums.status();
  }
  return ReadImages(*file.value(), checksums.value().size(),
                    [&](std::size_t first, std::span<PageRoom> images) {
                      std::vector<PageImage> whole;
                      for (std::size_t i = 0; i < images.size(); ++i) {
                        const PageHeader& header = HeaderOf(std::as_const(images[i]).bytes);
                        PageId id{header.segment, header.block};
                        // Otherwise the batch's first write was not complete, so its second had not
                        // begun.
                        if (checksums.value()[first + i] == header.crc &&
                            CheckPage(images[i].bytes, id) == PageCheck::kValid) {
                          whole.push_back({id, images[i].bytes});
                        }
                      }
                      return visit(whole);
                    });
}

Result<int> DoubleWrite::Repair(SegmentStore& segments) {
  int repaired = 0;
  Status status = VisitImages([&](const std::vector<PageImage>& images) {
    return RepairPlaces(segments, images, repaired);
  });
  if (status.ok()) {
    status = segments.SyncWrites();
  }
  return status.ok() ? Result<int>(repaired) : status;
}

}  // namespace pgquorum::fusion
