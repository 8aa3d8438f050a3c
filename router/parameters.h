// The settings that a server reports to its client, such as TimeZone.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "router/wire.h"

namespace pgquorum::router {

// ParameterStatus messages, one for each name. Shared, so that comparing two is cheap.
using ReportedParameters = std::shared_ptr<const std::string>;

inline ReportedParameters WithParameter(const ReportedParameters& parameters, std::string_view name,
                                        std::string_view value) {
  std::string added = Frame('S', Terminated(name) + Terminated(value));
  std::string result;
  std::string_view rest = parameters == nullptr ? std::string_view() : *parameters;
  while (const std::optional<Message> message = FirstMessage(rest)) {
    rest.remove_prefix(message->bytes.size());
    result += FieldReader(message->body()).String() == name ? std::exchange(added, "")
                                                            : std::string(message->bytes);
  }
  return std::make_shared<const std::string>(result + added);
}

inline std::optional<std::string_view> FindParameter(std::string_view messages,
                                                     std::string_view name) {
  while (const std::optional<Message> message = FirstMessage(messages)) {
    messages.remove_prefix(message->bytes.size());
    if (FieldReader fields(message->body()); fields.String() == name) {
      return fields.String();
    }
  }
  return std::nullopt;
}

// The messages that bring a client from `told` to `present`.
inline std::string ChangedParameters(const ReportedParameters& told,
                                     const ReportedParameters& present) {
  std::string changed;
  std::string_view rest = present == told || *present == *told ? std::string_view() : *present;
  while (const std::optional<Message> message = FirstMessage(rest)) {
    rest.remove_prefix(message->bytes.size());
    changed += told->find(message->bytes) == std::string::npos ? message->bytes : "";
  }
  return changed;
}

}  // namespace pgquorum::router

#include "base/pure.h"
