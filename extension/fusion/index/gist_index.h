// GiST indexes: PostgreSQL's index tuples as the keys of a GistTree.
#pragma once

#include "extension/fusion/index/index_store.h"

extern "C" {
#include "access/gist_private.h"
}

namespace pgquorum::fusion::server {

IndexStore* OpenGist(Relation index);
// Decompresses a column for the operator class. False: it is null.
bool ReadGistColumn(Relation index, GISTSTATE* state, IndexTuple tuple, int column, bool leaf,
                    GISTENTRY* entry);
bool GistEntryIsStillThere(IndexScanDesc scan);  // gist_scan.cpp

}  // namespace pgquorum::fusion::server
