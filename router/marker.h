// The WAL record by which a pooled backend ties a commit to a router's request
// (docs/design/0061-commit-outcomes.md). Servers use this header without the library.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/bytes.h"
#include "router/control.h"

namespace pgquorum::router {

inline constexpr std::string_view kMarkerMagic = "PQOC";
// Of the replies in a marker, without the last command tag.
inline constexpr std::size_t kMaxTailBytes = 160;

// Readers take a kind that they do not know for kEscape.
enum class MarkerKind : uint8_t {
  kEscape,    // the request may have effects that no commit record shows
  kPartial,   // its transaction commits, but the request goes on
  kQuery,     // ... and that ends a simple query
  kExtended,  // ... and that ends an Execute or a Sync
};

struct Marker {
  uint64_t backend = 0;  // its random identity
  uint64_t request = 0;  // the ReadyForQuery messages that it has sent before
  MarkerKind kind = MarkerKind::kEscape;
  bool session_changed = false;
  uint64_t replies = 0;           // of the request, with a command tag that follows the commit
  std::string tail = {};          // the last of them, framed
  uint32_t sequence_reports = 0;  // of the request
  bool operator==(const Marker&) const = default;
  static auto Fields(auto& v) {
    return std::tie(v.backend, v.request, v.kind, v.session_changed, v.replies, v.tail,
                    v.sequence_reports);
  }
};

// Shorter than Encode(), for each commit writes one. The result takes the memory of `used`.
inline std::string MarkerRecord(const Marker& marker, std::string used = {}) {
  ByteWriter out(std::move(used));
  out.Raw(kMarkerMagic);
  out.U64(marker.backend);
  out.U64(marker.request);
  out.U8(static_cast<uint8_t>(marker.kind));
  out.Bool(marker.session_changed);
  out.U64(marker.replies);
  out.Bytes(marker.tail);
  out.U32(marker.sequence_reports);
  return std::move(out).Take();
}

// Empty for the data of another XLOG_NOOP.
inline std::optional<Marker> ParseMarker(std::string_view record) {
  ByteReader in(record);
  if (in.Raw(kMarkerMagic.size()) != kMarkerMagic) {
    return std::nullopt;
  }
  Marker marker{in.U64(), in.U64(), static_cast<MarkerKind>(in.U8()), in.Bool(), in.U64()};
  marker.tail = in.Bytes(in.remaining());
  marker.sequence_reports = in.U32();
  if (!in.ok() || marker.kind > MarkerKind::kExtended) {
    marker.kind = MarkerKind::kEscape;
  }
  return marker;
}

// Both ends count these messages. The others may come at any time, or end the request.
inline bool IsReply(char type) {
  return type != 'N' && type != 'A' && type != 'S' && type != 'E' && type != 'Z' &&
         type != kControlMessage;
}

inline bool IsSequenceReport(char type, std::string_view body) {
  return type == kControlMessage && body.starts_with(static_cast<char>(Topic::kSequences));
}

// It holds no data, and so may stand in the WAL.
inline bool IsAcknowledgement(char type) {
  return std::string_view("C123nsI").find(type) != std::string_view::npos;
}

// What a backend has sent of the present request.
class ReplyLog {
 public:
  // With every message.
  void Note(char type, std::string_view body) {
    if (type == 'Z') {
      ++request_;
      replies_ = sequence_reports_ = 0;
      tail_.clear();
      needs_flush_ = failed_ = false;
    } else if (type == 'E') {
      failed_ = true;
    } else if (IsSequenceReport(type, body)) {
      ++sequence_reports_;
      needs_flush_ = true;
    } else if (IsReply(type)) {
      ++replies_;
      if (IsAcknowledgement(type) && tail_.size() + body.size() < kMaxTailBytes) {
        Append(tail_, type, body);
      } else {
        tail_.clear();
        needs_flush_ = true;
      }
    }
  }

  // A marker cannot hold all the replies, so they must leave before the commit.
  bool needs_flush() const { return needs_flush_; }

  // `tag`: the body of the CommandComplete that follows the commit; empty if none does.
  void Describe(MarkerKind kind, std::string_view tag, Marker& marker) const {
    marker.request = request_;
    marker.kind = failed_ && kind != MarkerKind::kEscape ? MarkerKind::kPartial : kind;
    marker.replies = replies_;
    marker.tail = tail_;
    marker.sequence_reports = sequence_reports_;
    if (!tag.empty()) {
      ++marker.replies;
      Append(marker.tail, 'C', tag);
    }
  }

 private:
  // Tails and command tags are so short that one byte holds the length.
  static void Append(std::string& tail, char type, std::string_view body) {
    tail.append({type, 0, 0, 0, static_cast<char>(body.size() + 4)}).append(body);
  }

  uint64_t request_ = 0;
  uint64_t replies_ = 0;
  uint32_t sequence_reports_ = 0;
  std::string tail_;
  bool needs_flush_ = false;
  bool failed_ = false;
};

}  // namespace pgquorum::router

#include "base/pure.h"
