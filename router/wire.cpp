#include "router/wire.h"

#include <algorithm>

#include "base/text.h"
#include "router/control.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr uint32_t kProtocolVersion = 3U << 16;
constexpr uint32_t kCancelCode = 80'877'102;
constexpr uint32_t kTlsCode = 80'877'103;
constexpr uint32_t kGssCode = 80'877'104;
constexpr uint32_t kMaxLength = 0x7fff'ffff;
constexpr std::size_t kMaxNameBytes = 63;

bool IsValidLength(uint32_t length) {
  return length >= 4 && length <= kMaxLength;
}

std::string Packet(std::string_view body) {
  return Int32(static_cast<uint32_t>(body.size() + 4)).append(body);
}

bool IsFalse(std::string_view value) {
  const std::string lower = AsciiLower(value);
  return !lower.empty() && (std::string_view("false").starts_with(lower) || lower == "no" ||
                            lower == "n" || lower == "off" || lower == "0");
}

Status TakeParameter(std::string_view name, std::string_view value, StartupPacket& startup) {
  if (name == "user") {
    startup.user = value.substr(0, kMaxNameBytes);
  } else if (name == "database") {
    startup.database = value.substr(0, kMaxNameBytes);
  } else if (name == "application_name") {
    startup.application_name = value.substr(0, kMaxNameBytes);
  } else if (name == "replication") {
    if (!IsFalse(value)) {
      return Status::Error("0A000", "the router does not serve replication connections")
          .WithHint("Connect to the server's own port.");
    }
  } else if (name == kLoginOption) {
    return Status::Error("42501", "parameter \"" + std::string(name) + "\" cannot be set");
  } else {
    startup.options.emplace_back(name, value);
  }
  return Status::Ok();
}

Result<StartupPacket> ParseLogin(uint32_t version, FieldReader& fields) {
  StartupPacket startup;
  std::string unknown;
  uint32_t unknown_count = 0;
  for (std::string_view name = fields.String(); !name.empty(); name = fields.String()) {
    const std::string_view value = fields.String();
    if (name.starts_with("_pq_.")) {
      unknown += Terminated(name);
      ++unknown_count;
    } else if (Status taken = TakeParameter(name, value, startup); !taken.ok()) {
      return taken;
    }
  }
  if (!fields.ok() || !fields.rest().empty()) {
    return Status::Error("08P01", "invalid startup packet layout");
  }
  if (startup.user.empty()) {
    return Status::Error("28000", "no PostgreSQL user name specified in startup packet");
  }
  if (startup.database.empty()) {
    startup.database = startup.user;
  }
  if (version != kProtocolVersion || unknown_count != 0) {
    startup.negotiation = Frame('v', Int32(kProtocolVersion) + Int32(unknown_count) + unknown);
  }
  return startup;
}

}  // namespace

std::optional<Message> FirstMessage(std::string_view bytes) {
  if (bytes.size() < kHeaderBytes) {
    return std::nullopt;
  }
  const uint32_t length = FieldReader(bytes.substr(1)).Int32();
  const std::size_t size = std::size_t{length} + 1;
  if (!IsValidLength(length) || bytes.size() < std::min(size, kWindowBytes)) {
    return std::nullopt;
  }
  const std::string_view present = bytes.substr(0, size);
  return Message{bytes[0], present, size - present.size()};
}

void MessageBuffer::Append(std::string_view bytes) {
  if (!mark_) {
    bytes_.erase(0, std::exchange(offset_, 0));
  }
  bytes_.append(bytes);
}

bool MessageBuffer::malformed() const {
  return unread().size() >= kHeaderBytes && !IsValidLength(FieldReader(unread().substr(1)).Int32());
}

void MessageBuffer::Consume(const Message& message) {
  offset_ += message.bytes.size();
  missing_ = message.missing;
}

std::string_view MessageBuffer::TakeRest() {
  const std::string_view part = unread().substr(0, missing_);
  offset_ += part.size();
  missing_ -= part.size();
  return part;
}

void MessageBuffer::Rewind() {
  offset_ = mark_.value_or(offset_);
  mark_.reset();
}

void MessageBuffer::Shrink() {
  if (!mark_ && offset_ == bytes_.size() && bytes_.capacity() > kKeptBufferBytes) {
    std::string().swap(bytes_);
    offset_ = 0;
  }
}

std::string_view FieldReader::Bytes(std::size_t count) {
  if (count > rest_.size()) {
    ok_ = false;
    rest_ = {};
    return {};
  }
  const std::string_view bytes = rest_.substr(0, count);
  rest_.remove_prefix(count);
  return bytes;
}

std::string_view FieldReader::String() {
  const std::string_view text = Bytes(rest_.find('\0'));
  Bytes(1);
  return text;
}

uint32_t FieldReader::Int32() {
  uint32_t value = 0;
  for (const char byte : Bytes(4)) {
    value = value << 8 | static_cast<uint8_t>(byte);
  }
  return value;
}

std::string Int32(uint32_t value) {
  return {static_cast<char>(value >> 24), static_cast<char>(value >> 16),
          static_cast<char>(value >> 8), static_cast<char>(value)};
}

std::string Terminated(std::string_view text) {
  return std::string(text) + '\0';
}

std::string Frame(char type, std::string_view body) {
  return type + Packet(body);
}

std::string AuthenticationMessage(uint32_t code, std::string_view data) {
  return Frame('R', Int32(code).append(data));
}

std::string ErrorMessage(std::string_view severity, const Status& error) {
  std::string body;
  const auto add = [&body](char field, std::string_view text) {
    if (!text.empty()) {
      body += field + Terminated(text);
    }
  };
  add('S', severity);
  add('V', severity);
  add('C', error.sqlstate());
  add('M', error.message());
  add('D', error.detail());
  add('H', error.hint());
  return Frame('E', body + '\0');
}

std::string_view ErrorField(std::string_view body, char field) {
  FieldReader fields(body);
  for (std::string_view text = fields.String(); !text.empty(); text = fields.String()) {
    if (text[0] == field) {
      return text.substr(1);
    }
  }
  return {};
}

Status ErrorOf(std::string_view body) {
  const std::string_view sqlstate = ErrorField(body, 'C');
  return Status::Error(sqlstate.size() == 5 ? sqlstate : "XX000",
                       std::string(ErrorField(body, 'M')))
      .WithDetail(std::string(ErrorField(body, 'D')))
      .WithHint(std::string(ErrorField(body, 'H')));
}

Result<StartupPacket> ParseStartup(std::string_view packet) {
  using Kind = StartupPacket::Kind;
  FieldReader fields(packet);
  const uint32_t code = fields.Int32();
  if (code == kTlsCode || code == kGssCode) {
    return StartupPacket{code == kTlsCode ? Kind::kTlsRequest : Kind::kGssRequest};
  }
  if (code == kCancelCode) {
    StartupPacket cancel{Kind::kCancel};
    cancel.cancel_pid = fields.Int32();
    cancel.cancel_secret = fields.Int32();
    return cancel;
  }
  if (code >> 16 != kProtocolVersion >> 16) {
    return Status::Error("0A000", "unsupported frontend protocol " + std::to_string(code >> 16) +
                                      "." + std::to_string(code & 0xffff));
  }
  return ParseLogin(code, fields);
}

std::string StartupMessage(const Parameters& parameters) {
  std::string body = Int32(kProtocolVersion);
  for (const auto& [name, value] : parameters) {
    body += Terminated(name) + Terminated(value);
  }
  return Packet(body + '\0');
}

std::string TlsRequest() {
  return Packet(Int32(kTlsCode));
}

std::string CancelRequest(uint32_t pid, uint32_t secret) {
  return Packet(Int32(kCancelCode) + Int32(pid) + Int32(secret));
}

}  // namespace pgquorum::router
