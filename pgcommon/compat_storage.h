// The part of compat.h that concerns the access to a relation's files.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "storage/bufmgr.h"
#include "storage/smgr.h"
#include "utils/rel.h"
#if PG_VERSION_NUM >= 160000
#include "utils/relfilenumbermap.h"
#else
#include "utils/relfilenodemap.h"
#endif
}

namespace pgquorum::compat {

#if PG_VERSION_NUM >= 160000
using FileLocator = RelFileLocator;
using IoBlock = PGIOAlignedBlock;
inline FileLocator LocatorOf(Relation relation) {
  return relation->rd_locator;
}
#else
using FileLocator = RelFileNode;
using IoBlock = PGAlignedBlock;
inline FileLocator LocatorOf(Relation relation) {
  return relation->rd_node;
}
#endif

// Of a relation that is not temporary.
inline SMgrRelation OpenStorage(FileLocator file) {
#if PG_VERSION_NUM >= 170000
  return smgropen(file, INVALID_PROC_NUMBER);
#else
  return smgropen(file, InvalidBackendId);
#endif
}

// Header and checksum, without a warning or a count in the statistics.
inline bool VerifyPage(Page page, BlockNumber block) {
#if PG_VERSION_NUM >= 180000
  return PageIsVerified(page, block, 0, nullptr);
#else
  return PageIsVerifiedExtended(page, block, 0);
#endif
}

inline Oid RelationOfFile(Oid tablespace, Oid number) {
#if PG_VERSION_NUM >= 160000
  return RelidByRelfilenumber(tablespace, number);
#else
  return RelidByRelfilenode(tablespace, number);
#endif
}

// The subtransaction that first gave the relation new files in this transaction.
inline SubTransactionId FirstNewStorage(Relation relation) {
#if PG_VERSION_NUM >= 160000
  return relation->rd_firstRelfilelocatorSubid;
#else
  return relation->rd_firstRelfilenodeSubid;
#endif
}

// Recovery means to remove the two-phase state files that are ahead of its checkpoint, but looks
// for them in the wrong epoch. Their names are full transaction ids.
inline constexpr bool kLeavesFutureTwoPhaseFiles = PG_VERSION_NUM >= 170000;

}  // namespace pgquorum::compat
