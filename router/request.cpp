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
  std::string types;  // of the messages that parse, bind or run
  std::string_view parsed;
  std::string_view bound;
  while (const std::optional<Message> message = FirstMessage(input)) {
    const char type = message->type;
    if (outline.sql.empty()) {
      outline.sql = SqlOf(*message, statements);
    }
    if (message->missing != 0) {
      break;
    }
    input.remove_prefix(message->bytes.size());
    if (FieldReader names(message->body()); type == 'P' && types.empty()) {
      parsed = names.String();
    } else if (type == 'B' && types.size() == 1) {
      bound = (names.String(), names.String());
    }
    if (type == 'P' || type == 'B' || type == 'E') {
      types += type;
    } else if (type != 'D' && type != 'C' && !(type == 'H' && input.starts_with('S'))) {
      const bool runs_sql =
          type == 'Q' ? types.empty()
                      : types.starts_with("BE") || (types.starts_with("PBE") && parsed == bound);
      outline.repeatable = type == 'Q' || type == 'S';
      outline.only_prepares = type == 'S' && types.find_first_not_of('P') == types.npos;
      const BlockEffect first =
          outline.repeatable && runs_sql ? EffectOfFirst(outline.sql) : BlockEffect::kNone;
      outline.ends_first = first == BlockEffect::kEnds;
      outline.only_begins = first == BlockEffect::kBegins &&
                            (type == 'Q' || types == "BE" || types == "PBE") &&
                            OnlyBegins(outline.sql);
      break;
    }
  }
  return outline;
}

}  // namespace pgquorum::router
