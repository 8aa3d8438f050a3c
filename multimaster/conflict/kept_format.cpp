#include "multimaster/conflict/kept_format.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "multimaster/errors.h"

#include "base/pure.h"

namespace pgquorum::replication {
namespace {

// 1 did not say whether replicated values are whole, 2 had neither earlier ones nor bases.
constexpr uint8_t kKeptVersion = 3;
constexpr std::size_t kMostVersions = 65'536;
// The server's own bounds.
constexpr std::size_t kMostColumns = 1600;
constexpr std::size_t kLongestValue = std::size_t{1} << 30;

// A value may be that of the table's row: it is not kept twice.
enum class Where : uint8_t { kNone, kHere, kInRow };

// Of a version. The second is for tables whose inserts have a strategy of their own.
enum : uint8_t { kIsDeleted = 1, kHasBirth = 2 };

class Encoder {
 public:
  // `row`: what need not be repeated, or null.
  explicit Encoder(const TableRow* row) : row_(row) {}

  std::string State(const RowState& state) && {
    out_.U8(kKeptVersion);
    Optional(state.newest);
    Optional(state.deleted);
    Marks(state.marks);
    Values(state.columns);
    out_.U32(static_cast<uint32_t>(state.versions.size()));
    for (const Version& version : state.versions) {
      One(version);
    }
    state.seen.Encode(out_);
    Life(state.merging);
    row_ = nullptr;  // what was before does not change with the row
    Life(state.earlier);
    return std::move(out_).Take();
  }

 private:
  void At(const Stamp& stamp) {
    char bytes[kStampSize];
    EncodeStamp(stamp, bytes);
    out_.Raw({bytes, kStampSize});
  }
  void Optional(const std::optional<Version>& version) {
    out_.Bool(version.has_value());
    if (version) {
      One(*version);
    }
  }
  void One(const Version& version) {
    At(version.stamp);
    out_.U8(
        static_cast<uint8_t>((version.deleted ? kIsDeleted : 0) | (version.birth ? kHasBirth : 0)));
    if (version.birth) {
      At(version.birth);
    }
    Values(version.image);
    Marks(version.marks);
    version.seen.Encode(out_);
    out_.Bool(version.before.has_value());
    if (version.before) {
      const TableRow* row = std::exchange(row_, nullptr);
      Values(*version.before);
      row_ = row;
    }
  }
  void Life(const Merging& merging) {
    At(merging.life);
    out_.Bool(merging.whole);
    Merged(merging.values);
  }
  void Marks(const std::vector<Mark>& marks) {
    out_.U32(static_cast<uint32_t>(marks.size()));
    for (const Mark& mark : marks) {
      At(mark.stamp);
    }
  }
  void Place(Where where) { out_.U8(static_cast<uint8_t>(where)); }
  void Values(const Image& image) {
    if (image.empty() || (row_ != nullptr && image == row_->image)) {
      Place(image.empty() ? Where::kNone : Where::kInRow);
      return;
    }
    Place(Where::kHere);
    out_.U32(static_cast<uint32_t>(image.size()));
    for (const Value& value : image) {
      out_.U8(static_cast<uint8_t>(value.kind));
      out_.Bytes(value.data);
    }
  }
  void Merged(const std::vector<std::string>& values) {
    if (values.empty() || (row_ != nullptr && values == row_->merging)) {
      Place(values.empty() ? Where::kNone : Where::kInRow);
      return;
    }
    Place(Where::kHere);
    out_.U32(static_cast<uint32_t>(values.size()));
    for (const std::string& value : values) {
      out_.Bytes(value);
    }
  }

  const TableRow* row_;
  ByteWriter out_;
};

class Decoder {
 public:
  // `row`: the one that was there when it was written down, null when it has gone.
  Decoder(const Kept& kept, const TableRow* row)
      : in_(kept.state), writer_(kept.stamp), row_(row) {}

  std::optional<RowState> State() && {
    RowState state;
    format_ = in_.U8();
    if (format_ == 0 || format_ > kKeptVersion) {
      return std::nullopt;
    }
    state.newest = Optional();
    state.deleted = Optional();
    state.marks = Marks();
    state.columns = Values();
    std::size_t count = in_.Count(kMostVersions, kStampSize);
    for (std::size_t i = 0; i < count && in_.ok(); ++i) {
      state.versions.push_back(One());
    }
    state.seen = Seen();
    state.merging.life = At();
    state.merging.whole = format_ == 1 ? HighestStamp(state) != state.merging.life : in_.Bool();
    state.merging.values = Merged();
    if (format_ >= 3) {
      state.earlier.life = At();
      state.earlier.whole = in_.Bool();
      state.earlier.values = Merged();
    }
    // Pending stamps are real ones now: the order that dots have may have changed.
    std::sort(state.versions.begin(), state.versions.end(),
              [](const Version& a, const Version& b) { return a.dot < b.dot; });
    return in_.Finished() ? std::optional(std::move(state)) : std::nullopt;
  }

 private:
  Stamp At() {
    char bytes[kStampSize];
    for (char& byte : bytes) {
      byte = static_cast<char>(in_.U8());
    }
    Stamp stamp = DecodeStamp({bytes, kStampSize});
    Resolve(stamp, writer_);
    return stamp;
  }
  VersionVector Seen() {
    VersionVector seen = VersionVector::Decode(in_);
    Resolve(seen, writer_);
    return seen;
  }
  std::optional<Version> Optional() { return in_.Bool() ? std::optional(One()) : std::nullopt; }
  Version One() {
    Version version;
    version.stamp = At();
    version.dot = DotOf(version.stamp);
    uint8_t flags = in_.U8();
    if (flags > (kIsDeleted | kHasBirth)) {
      in_.Fail();
    }
    version.deleted = (flags & kIsDeleted) != 0;
    version.birth = (flags & kHasBirth) != 0 ? At() : Stamp();
    version.image = Values();
    version.marks = Marks();
    version.seen = Seen();
    if (format_ >= 3 && in_.Bool()) {
      version.before = Values();
    }
    return version;
  }
  std::vector<Mark> Marks() {
    std::vector<Mark> marks(in_.Count(kMostColumns, kStampSize));
    for (Mark& mark : marks) {
      mark.stamp = At();
      mark.dot = DotOf(mark.stamp);
    }
    return marks;
  }
  Image Values() {
    switch (static_cast<Where>(in_.U8())) {
      case Where::kNone:
        return {};
      case Where::kInRow:
        return row_ == nullptr ? Image() : row_->image;
      case Where::kHere:
        break;
      default:
        in_.Fail();
    }
    Image image(in_.Count(kMostColumns, 5));
    for (Value& value : image) {
      uint8_t kind = in_.U8();
      if (kind > static_cast<uint8_t>(Value::Kind::kUnchanged)) {
        in_.Fail();
      }
      value = {static_cast<Value::Kind>(kind), std::string(in_.Bytes(kLongestValue))};
    }
    return image;
  }
  std::vector<std::string> Merged() {
    switch (static_cast<Where>(in_.U8())) {
      case Where::kNone:
        return {};
      case Where::kInRow:
        return row_ == nullptr ? std::vector<std::string>() : row_->merging;
      case Where::kHere:
        break;
      default:
        in_.Fail();
    }
    std::vector<std::string> values(in_.Count(kMostColumns, 4));
    for (std::string& value : values) {
      value = in_.Bytes(kLongestValue);
    }
    return values;
  }

  ByteReader in_;
  Stamp writer_;
  const TableRow* row_;
  uint8_t format_ = 0;
};

}  // namespace

std::string EncodeKept(const RowState& state, const TableRow* row) {
  return Encoder(row).State(state);
}

std::optional<RowState> DecodeKept(const Kept& kept, const TableRow* row) {
  return Decoder(kept, row).State();
}

std::string EncodeState(const RowState& state) {
  return EncodeKept(state, nullptr);
}

Result<RowState> DecodeState(std::string_view bytes) {
  std::optional<RowState> state = DecodeKept({0, Stamp(), std::string(bytes)}, nullptr);
  return state ? Result<RowState>(std::move(*state))
               : Status::Error(kErrMalformedState, "what another site knows of a row is damaged");
}

}  // namespace pgquorum::replication
