#include "router/request.h"

#include "router/wire.h"

#include "base/pure.h"

namespace pgquorum::router {
namespace {

std::string_view SqlOf(const Message& message, const ClientStatements& statements) {
  FieldReader fields(message.body());
  const std::string_view first = fields.String();
  if (message.type == 'B') {
    const Prepared* bound = statements.Find(fields.String());
    return bound == nullptr ? std::string_view() : bound->statement->sql();
  }
  return message.type == 'Q' ? first : message.type == 'P' ? fields.String() : std::string_view();
}

}  // namespace

RequestOutline OutlineRequest(std::string_view input, const ClientStatements& statements) {
  RequestOutline outline;
  while (const std::optional<Message> message = FirstMessage(input)) {
    if (outline.sql.empty()) {
      outline.sql = SqlOf(*message, statements);
    }
    if (message->missing != 0 || std::string_view("PBDEC").find(message->type) == input.npos) {
      outline.repeatable = message->missing == 0 && (message->type == 'Q' || message->type == 'S');
      break;
    }
    input.remove_prefix(message->bytes.size());
  }
  return outline;
}

}  // namespace pgquorum::router
