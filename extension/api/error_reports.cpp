// Removes pgquorum's own PL/pgSQL functions and their statements from the CONTEXT of an error,
// before the server log and the client get it. Internal errors keep them, and so does every error
// under log_error_verbosity = verbose. Also tells who sends an administration statement directly
// about system.execute().
#include <string_view>

#include "base/statements/parser.h"
#include "pgcommon/pg.h"

extern "C" {
#include "mb/pg_wchar.h"
#include "tcop/tcopprot.h"
#include "utils/elog.h"
}

#include "extension/api/handlers.h"
#include "pgcommon/boundary.h"
#include "pgcommon/extension_presence.h"

namespace pgquorum::api {

namespace {

constexpr std::size_t kNowhere = std::string_view::npos;

// Without the extension, schemas with our names are the user's. The catalogs cannot be read while
// an error is reported, so a statement that may run our functions looks beforehand.
bool g_has_extension = false;

void NoteExtension() {
  g_has_extension = pg::LookForExtension() == pg::Presence::kPresent;
}

// The offset after the line that contains `offset`.
std::size_t EndOfLine(std::string_view text, std::size_t offset) {
  const std::size_t end = text.find('\n', offset);
  return end == kNowhere ? text.size() : end + 1;
}

// The next frame of a PL/pgSQL function. The frame of an assignment begins alike.
std::size_t FindFunction(std::string_view frames) {
  std::size_t offset = frames.find("PL/pgSQL");
  while (offset != kNowhere && frames.substr(offset).starts_with("PL/pgSQL assignment")) {
    offset = frames.find("PL/pgSQL", offset + 1);
  }
  return offset;
}

// What to keep of the frames up to and including a PL/pgSQL function's line, or of those after the
// last such line. It is always an end of `frames`. Only names are matched: the words are
// translated.
std::string_view UsersPart(std::string_view frames) {
  const std::size_t function = FindFunction(frames);
  for (const char* schema : {" pgquorum_internal.", " system.", " crdt."}) {
    if (function != kNowhere && frames.find(schema, function) != kNowhere) {
      return {};
    }
  }
  // A statement that a hook has run.
  const std::size_t call = frames.find("SELECT pgquorum_internal.");
  if (call == kNowhere) {
    return frames;
  }
  const std::size_t end = frames.find(")\"\n", call);
  return frames.substr(EndOfLine(frames, end == kNowhere ? frames.size() : end));
}

void RemoveInternalFrames(ErrorData& error) {
  char* kept = error.context;
  for (std::string_view rest = error.context; !rest.empty();) {
    const std::size_t size = EndOfLine(rest, FindFunction(rest));
    const std::string_view part = UsersPart(rest.substr(0, size));
    rest.remove_prefix(size);
    if (!part.empty()) {
      memmove(kept, part.data(), part.size());
      kept += part.size();
    }
  }
  if (kept == error.context) {
    error.context = nullptr;
  } else {
    *(kept[-1] == '\n' ? kept - 1 : kept) = '\0';
  }
}

void HintAtExecute(ErrorData& error) {
  const std::string_view script = debug_query_string;
  const auto offset = static_cast<std::size_t>(
      pg_mbcharcliplen(debug_query_string, static_cast<int>(script.size()), error.cursorpos - 1));
  bool ours = false;
  pg::ErrorText ignored;
  pg::Attempt([&] { ours = statements::IsAdministrationStatement(script, offset); }, ignored);
  if (ours) {
    error.hint = pstrdup(
        "PostgreSQL cannot parse pgquorum's statements. Use SELECT system.execute($$ statement "
        "$$).");
  }
}

void AmendError(ErrorData* error) {
  if (error->sqlerrcode == ERRCODE_SYNTAX_ERROR && error->hint == nullptr && error->cursorpos > 0 &&
      debug_query_string != nullptr && pg::KnownPresence() != pg::Presence::kAbsent) {
    HintAtExecute(*error);
  }
  if (g_has_extension && error->context != nullptr && Log_error_verbosity < PGERROR_VERBOSE &&
      ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_INTERNAL_ERROR) {
    RemoveInternalFrames(*error);
  }
}

}  // namespace

hooks::Handlers ApiHandlers() {
  hooks::Handlers handlers = {};
  handlers.report = AmendError;
  // What runs inside a function has a frame of context.
  handlers.before_plan = [](Query*& /*query*/, const char* /*text*/) {
    if (error_context_stack != nullptr) {
      NoteExtension();
    }
  };
  // The list has the functions of a plan that are not built in.
  handlers.before_query = [](const hooks::QueryStart& start) {
    if (error_context_stack != nullptr || start.query->plannedstmt->invalItems != NIL) {
      NoteExtension();
    }
  };
  handlers.before_utility = [](pg::UtilityCall& /*call*/) {
    NoteExtension();
    return false;
  };
  return handlers;
}

}  // namespace pgquorum::api
