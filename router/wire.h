// PostgreSQL's frontend/backend protocol, version 3.0: framing, and the messages that the router
// reads or writes itself.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"

namespace pgquorum::router {

inline constexpr std::size_t kHeaderBytes = 5;
// A longer message is streamed once this much of it has arrived.
inline constexpr std::size_t kWindowBytes = std::size_t{64} << 10;
// An empty buffer keeps this much memory: enough for small messages, little for idle clients.
inline constexpr std::size_t kKeptBufferBytes = 256;
inline constexpr std::size_t kMaxStartupBytes = 10'000;

// A view into a MessageBuffer, valid until that changes.
struct Message {
  char type = 0;
  std::string_view bytes;   // with the header
  std::size_t missing = 0;  // bytes that have not arrived yet

  std::string_view body() const { return bytes.substr(kHeaderBytes); }
  std::size_t size() const { return bytes.size() + missing; }
};

// The message at the start of `bytes`, once it is whole or fills the window.
std::optional<Message> FirstMessage(std::string_view bytes);

class MessageBuffer {
 public:
  void Append(std::string_view bytes);
  std::string_view unread() const { return std::string_view(bytes_).substr(offset_); }
  void Skip(std::size_t count) { offset_ += count; }

  // Between two messages only.
  std::optional<Message> Peek() const { return FirstMessage(unread()); }
  // The next message states an impossible length.
  bool malformed() const;
  void Consume(const Message& message);

  // The last message is not complete; TakeRest() returns what has arrived of it.
  bool inside_message() const { return missing_ != 0; }
  std::string_view TakeRest();

  // Keeps what is consumed from here on, until Rewind() or Unmark().
  void Mark() { mark_ = offset_; }
  void Unmark() { mark_.reset(); }
  void Rewind();

  // Frees the memory of an empty buffer, beyond kKeptBufferBytes.
  void Shrink();

 private:
  std::string bytes_;
  std::size_t offset_ = 0;
  std::size_t missing_ = 0;
  std::optional<std::size_t> mark_;
};

// Reads the fields of a body. After the first malformed one, ok() is false and all are empty.
class FieldReader {
 public:
  explicit FieldReader(std::string_view body) : rest_(body) {}

  std::string_view Bytes(std::size_t count);
  std::string_view String();
  uint32_t Int32();

  std::string_view rest() const { return rest_; }
  bool ok() const { return ok_; }

 private:
  std::string_view rest_;
  bool ok_ = true;
};

std::string Int32(uint32_t value);
std::string Terminated(std::string_view text);
std::string Frame(char type, std::string_view body = {});
std::string AuthenticationMessage(uint32_t code, std::string_view data = {});
std::string ErrorMessage(std::string_view severity, const Status& error);

// Of an ErrorResponse; empty if it has no such field.
std::string_view ErrorField(std::string_view body, char field);
Status ErrorOf(std::string_view body);

using Parameters = std::vector<std::pair<std::string, std::string>>;

struct StartupPacket {
  enum class Kind : uint8_t { kLogin, kTlsRequest, kGssRequest, kCancel };

  Kind kind = Kind::kLogin;
  std::string user = {};
  std::string database = {};
  std::optional<std::string> application_name = {};
  Parameters options = {};
  std::string negotiation = {};  // NegotiateProtocolVersion, if the client asks for more than 3.0
  uint32_t cancel_pid = 0;
  uint32_t cancel_secret = 0;
};

// `packet` is without its length word.
Result<StartupPacket> ParseStartup(std::string_view packet);
std::string StartupMessage(const Parameters& parameters);
std::string TlsRequest();
std::string CancelRequest(uint32_t pid, uint32_t secret);

}  // namespace pgquorum::router

#include "base/pure.h"
