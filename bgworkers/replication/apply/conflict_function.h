// Strategy custom: the user's function decides about two versions of a row.
//
//   f(base t, older t, newer t, older_site integer, older_time timestamptz,
//     newer_site integer, newer_time timestamptz) RETURNS t
#pragma once

#include <optional>

#include "base/status.h"
#include "multimaster/conflict/policy.h"

#include "pgcommon/pg.h"

#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

// For use inside of a boundary: raises nothing. Columns of images have the places that they have in
// `relation`. RX208 when the function fails for what it was given; other errors are the server's.
Result<std::optional<Image>> AskConflictFunction(Relation relation, const TableRules& rules,
                                                 const CustomInput& input);

}  // namespace pgquorum::replication::server
