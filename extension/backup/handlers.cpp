#include "extension/backup/handlers.h"

extern "C" {
#include "parser/parse_node.h"
#include "tcop/tcopprot.h"
}

#include "extension/backup/backup_calls.h"

namespace pgquorum::backup::server {

hooks::Handlers BackupHandlers() {
  hooks::Handlers handlers = {};
  handlers.after_analysis = [](ParseState* state, Query* query) {
    if (state->p_sourcetext == debug_query_string) {
      RedirectBackupCalls(*query);
    }
  };
  return handlers;
}

}  // namespace pgquorum::backup::server
