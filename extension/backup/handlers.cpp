#include "extension/backup/handlers.h"

extern "C" {
#include "parser/parse_node.h"
#include "tcop/tcopprot.h"
}

#include "backup/fusion_session.h"
#include "extension/backup/backup_calls.h"

namespace pgquorum::backup::server {

hooks::Handlers BackupHandlers() {
  hooks::Handlers handlers = {};
  handlers.login = [](const hooks::Login& login) {
    if (login.HasOption(kFusionSessionSetting)) {
      hooks::Handlers session = {};
      session.after_analysis = [](ParseState* state, Query* query) {
        if (state->p_sourcetext == debug_query_string) {
          RedirectBackupCalls(*query);
        }
      };
      hooks::Attach(hooks::Part::kBackup, session);
    }
  };
  return handlers;
}

}  // namespace pgquorum::backup::server
