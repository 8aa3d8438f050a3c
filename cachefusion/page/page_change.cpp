#include "cachefusion/page/page_change.h"

#include <cstring>

#include "base/check.h"
#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// Flags, or the free-space fields and everything behind them.
bool MayChange(std::size_t offset, std::size_t length) {
  constexpr std::size_t kFlags = offsetof(PageHeader, flags);
  constexpr std::size_t kBounds = offsetof(PageHeader, lower);
  if (offset == kFlags) {
    return length <= sizeof(uint16_t);
  }
  return offset >= kBounds && offset <= kPageBytes && length <= kPageBytes - offset;
}

void FormatPage(char* page, PageKind kind, std::size_t special_bytes) {
  PageHeader& header = HeaderOf(page);
  header.kind = kind;
  header.flags = 0;
  std::memset(page + offsetof(PageHeader, lower), 0, kPageBytes - offsetof(PageHeader, lower));
  header.lower = static_cast<uint16_t>(kPageHeaderBytes);
  header.upper = static_cast<uint16_t>(kPageBytes - special_bytes);
  header.special = header.upper;
}

void Append(std::string& delta, PageOperation operation, const uint16_t* numbers, int count) {
  char bytes[1 + 3 * sizeof(uint16_t)] = {static_cast<char>(operation)};
  std::memcpy(bytes + 1, numbers, sizeof(uint16_t) * unsigned(count));
  delta.append(bytes, 1 + sizeof(uint16_t) * unsigned(count));
}

}  // namespace

void PageChange::Write(std::size_t offset, std::string_view bytes) {
  PGQUORUM_CHECK(MayChange(offset, bytes.size()));
  uint16_t numbers[] = {static_cast<uint16_t>(offset), static_cast<uint16_t>(bytes.size())};
  Append(delta_, PageOperation::kWrite, numbers, 2);
  delta_.append(bytes);
  std::memmove(page_ + offset, bytes.data(), bytes.size());
}

void PageChange::Move(std::size_t to, std::size_t from, std::size_t length) {
  PGQUORUM_CHECK(MayChange(to, length) && MayChange(from, length));
  uint16_t numbers[] = {static_cast<uint16_t>(to), static_cast<uint16_t>(from),
                        static_cast<uint16_t>(length)};
  Append(delta_, PageOperation::kMove, numbers, 3);
  std::memmove(page_ + to, page_ + from, length);
}

void PageChange::Zero(std::size_t offset, std::size_t length) {
  PGQUORUM_CHECK(MayChange(offset, length));
  uint16_t numbers[] = {static_cast<uint16_t>(offset), static_cast<uint16_t>(length)};
  Append(delta_, PageOperation::kZero, numbers, 2);
  std::memset(page_ + offset, 0, length);
}

void PageChange::Format(PageKind kind, std::size_t special_bytes) {
  PGQUORUM_CHECK(special_bytes <= kPageBytes - kPageHeaderBytes);
  delta_.push_back(static_cast<char>(PageOperation::kFormat));
  delta_.push_back(static_cast<char>(kind));
  auto special = static_cast<uint16_t>(special_bytes);
  delta_.append(reinterpret_cast<const char*>(&special), sizeof(special));
  FormatPage(page_, kind, special_bytes);
}

void PageChange::SetBound(std::size_t field, std::size_t value) {
  PGQUORUM_CHECK(value >= kPageHeaderBytes && value <= kPageBytes);
  Put(field, static_cast<uint16_t>(value));
}

Status ApplyDelta(char* page, std::string_view delta) {
  bool right = true;
  auto take = [&](std::size_t length) {
    right = right && length <= delta.size();
    std::string_view bytes = delta.substr(0, right ? length : 0);
    delta.remove_prefix(bytes.size());
    return bytes;
  };
  auto number = [&] {
    uint16_t value = 0;
    std::string_view bytes = take(sizeof(value));
    std::memcpy(&value, bytes.data(), bytes.size());
    return std::size_t{value};
  };
  while (right && !delta.empty()) {
    auto operation = static_cast<PageOperation>(take(1)[0]);
    if (operation == PageOperation::kFormat) {
      std::string_view kind = take(1);
      std::size_t special = number();
      right = right && special <= kPageBytes - kPageHeaderBytes;
      if (right) {
        FormatPage(page, static_cast<PageKind>(kind[0]), special);
      }
      continue;
    }
    std::size_t first = number();
    std::size_t second = operation == PageOperation::kMove ? number() : first;
    std::size_t length = number();
    right = right && MayChange(first, length) && MayChange(second, length);
    if (right && operation == PageOperation::kWrite) {
      std::string_view bytes = take(length);
      std::memcpy(page + first, bytes.data(), bytes.size());
    } else if (right && operation == PageOperation::kMove) {
      std::memmove(page + first, page + second, length);
    } else if (right && operation == PageOperation::kZero) {
      std::memset(page + first, 0, length);
    } else {
      right = false;
    }
  }
  return right ? Status::Ok() : Status::Error(kErrDamaged, "malformed page delta in the redo");
}

}  // namespace pgquorum::fusion
