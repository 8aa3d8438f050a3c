// Protocol messages that name a prepared statement.
#pragma once

#include <string>
#include <string_view>

#include "router/prepared.h"

namespace pgquorum::router {

inline constexpr std::string_view kNoStatement = "pgquorum_statement_none";

inline std::string AboutStatement(char type, std::string_view name) {
  return Frame(type, 'S' + Terminated(name));
}

inline std::string ParseMessage(const Statement& statement) {
  return Frame('P', Terminated(statement.server_name) + statement.definition);
}

// `name` is a part of the request.
inline std::string Renamed(const Message& request, std::string_view name,
                           std::string_view new_name) {
  const auto at = static_cast<std::size_t>(name.data() - request.bytes.data());
  const std::size_t length = request.size() - 1 - name.size() + new_name.size();
  std::string bytes;
  bytes.reserve(request.bytes.size() + new_name.size());
  bytes.append(1, request.type).append(Int32(static_cast<uint32_t>(length)));
  bytes.append(request.bytes.substr(kHeaderBytes, at - kHeaderBytes)).append(new_name);
  return std::move(bytes.append(request.bytes.substr(at + name.size())));
}

// Other clients' statements do not exist for this one.
inline std::string_view UnknownName(std::string_view name) {
  return name.starts_with(kStatementPrefix) ? kNoStatement : name;
}

}  // namespace pgquorum::router

#include "base/pure.h"
