// Edits of PostgreSQL's configuration files, on their text: a block that pgquorum owns, everything
// else left byte for byte as it was.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/managed_block.h"
#include "base/quoting.h"

namespace pgquorum::cli {

enum class BlockPlace {
  kTop,     // pg_hba.conf: the first line that matches decides
  kBottom,  // postgresql.conf: the last line that sets a parameter decides
};

// The text with its block replaced by `lines`, or added at `place` when it had none. A block
// without its end line reaches to the end of the file. Empty `lines` remove the block.
std::string SetBlock(std::string_view text, const std::vector<std::string>& lines,
                     BlockPlace place);
bool HasBlock(std::string_view text);

// In the block, paths at and below directory `from` become those below `to`.
std::string MoveInBlock(std::string_view text, std::string_view from, std::string_view to);

// Removes every line that sets `name` (any case, with or without "="), and says whether there was
// one.
bool RemoveSetting(std::string& text, std::string_view name);

// shared_preload_libraries with one more library; unchanged when it is there already.
std::string AddLibrary(std::string_view list, std::string_view library);

}  // namespace pgquorum::cli

#include "base/pure.h"
