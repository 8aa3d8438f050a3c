#include "extension/fusion/statements/drop_cascade.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_shdepend.h"
#include "catalog/pg_trigger.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include <array>

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// Visits the rows that have the object's class in `column`, and its OID in the next.
template <typename Row, typename F>
void ScanDependencies(Oid catalog, Oid index, AttrNumber column, const ObjectAddress& object,
                      F visit) {
  std::array<ScanKeyData, 2> keys = {};
  ScanKeyInit(keys.data(), column, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(object.classId));
  ScanKeyInit(&keys[1], ++column, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(object.objectId));
  Relation rel = relation_open(catalog, AccessShareLock);
  SysScanDesc scan = systable_beginscan(rel, index, true, nullptr, keys.size(), keys.data());
  while (HeapTuple row = systable_getnext(scan)) {
    visit(*reinterpret_cast<const Row*>(GETSTRUCT(row)));
  }
  systable_endscan(scan);
  relation_close(rel, AccessShareLock);
}

bool LocksItsTable(Oid catalog) {
  return catalog == TriggerRelationId || catalog == AttrDefaultRelationId ||
         catalog == ConstraintRelationId || catalog == PolicyRelationId ||
         catalog == RewriteRelationId;
}

class DropCascade {
 public:
  explicit DropCascade(DropBehavior behavior) : cascades_(behavior == DROP_CASCADE) {}

  void Add(const ObjectAddress& object) {
    if (object_address_present(&object, seen_)) {
      return;
    }
    add_exact_object_address(&object, seen_);
    open_ = lappend(open_, memcpy(palloc(sizeof(object)), &object, sizeof(object)));
    const char kind =
        object.classId == RelationRelationId ? get_rel_relkind(object.objectId) : '\0';
    if (kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX) {
      relations_ = lappend_oid(relations_, IndexGetRelation(object.objectId, true));
    } else if (kind != '\0') {
      relations_ = lappend_oid(relations_, object.objectId);
    }
  }

  List* Follow() {
    while (open_ != NIL) {
      CHECK_FOR_INTERRUPTS();
      const auto* object = static_cast<const ObjectAddress*>(llast(open_));
      open_ = list_delete_last(open_);
      AddDependents(*object);
    }
    return relations_;
  }

 private:
  void AddDependents(const ObjectAddress& object) {
    ScanDependencies<FormData_pg_depend>(
        DependRelationId, DependReferenceIndexId, Anum_pg_depend_refclassid, object,
        [&](const auto& row) {
          if ((object.objectSubId == 0 || row.refobjsubid == object.objectSubId) &&
              (cascades_ || row.deptype != DEPENDENCY_NORMAL)) {
            AddWithWhole({row.classid, row.objid, row.objsubid});
          }
        });
  }

  // A view goes with its rule, and an extension with a member.
  void AddWithWhole(const ObjectAddress& part) {
    Add(part);
    ScanDependencies<FormData_pg_depend>(
        DependRelationId, DependDependerIndexId, Anum_pg_depend_classid, part,
        [&](const auto& row) {
          if (cascades_ && row.objsubid == part.objectSubId &&
              (row.deptype == DEPENDENCY_INTERNAL || row.deptype == DEPENDENCY_EXTENSION)) {
            Add({row.refclassid, row.refobjid, row.refobjsubid});
          } else if (cascades_ && row.deptype == DEPENDENCY_AUTO &&
                     row.refclassid == RelationRelationId && LocksItsTable(part.classId)) {
            relations_ = lappend_oid(relations_, row.refobjid);
          }
        });
  }

  bool cascades_;
  ObjectAddresses* seen_ = new_object_addresses();
  List* open_ = NIL;
  List* relations_ = NIL;
};

}  // namespace

List* RelationsDroppedWith(const ObjectAddress& object, DropBehavior behavior) {
  DropCascade cascade(behavior);
  cascade.Add(object);
  return cascade.Follow();
}

List* RelationsDroppedWith(const DropStmt* drop, Node* name) {
  Relation none = nullptr;
  const ObjectAddress object =
      get_object_address(drop->removeType, name, &none, AccessExclusiveLock, drop->missing_ok);
  if (!OidIsValid(object.objectId)) {
    return NIL;
  }
  if (const Oid schema = get_object_namespace(&object);
      !OidIsValid(schema) || !compat::OwnsSchema(schema)) {
    check_object_ownership(GetUserId(), drop->removeType, object, name, none);
  }
  return RelationsDroppedWith(object, drop->behavior);
}

List* RelationsDroppedWith(const DropOwnedStmt* drop) {
  DropCascade cascade(drop->behavior);
  for (int i = 0; i < list_length(drop->roles); ++i) {
    const Oid role = get_rolespec_oid(list_nth_node(RoleSpec, drop->roles, i), false);
    if (!has_privs_of_role(GetUserId(), role)) {
      return NIL;
    }
    ScanDependencies<FormData_pg_shdepend>(
        SharedDependRelationId, SharedDependReferenceIndexId, Anum_pg_shdepend_refclassid,
        {AuthIdRelationId, role, 0}, [&](const auto& row) {
          if (row.dbid == MyDatabaseId && row.deptype == SHARED_DEPENDENCY_OWNER) {
            cascade.Add({row.classid, row.objid, row.objsubid});
          }
        });
  }
  return cascade.Follow();
}

}  // namespace pgquorum::fusion::server
