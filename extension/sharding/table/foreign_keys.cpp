#include "extension/sharding/table/foreign_keys.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/plan/group_objects.h"
#include "extension/sharding/table/heap_writes.h"
#include "extension/sharding/table/parent_locks.h"
#include "extension/sharding/table/removed_keys.h"

extern "C" {
#include "catalog/pg_collation.h"
#include "catalog/pg_operator.h"
#include "utils/syscache.h"
#include "utils/typcache.h"
}

namespace pgquorum::sharding {
namespace {

// Whether equality is the same under whichever of them PostgreSQL's queries choose.
bool CollationsAgree(const FormData_pg_attribute& own, const FormData_pg_attribute& other) {
  for (const Oid collation : {own.attcollation, other.attcollation, get_typcollation(own.atttypid),
                              get_typcollation(other.atttypid)}) {
    if (OidIsValid(collation) && !get_collation_isdeterministic(collation) &&
        (collation != own.attcollation || collation != other.attcollation)) {
      return false;
    }
  }
  return true;
}

// A batch has parameters of the base type, and that of "name" has a collation of its own.
bool YieldsCollation(const FormData_pg_attribute& value, const FormData_pg_attribute& column) {
  const Oid collation = get_typcollation(getBaseType(value.atttypid));
  return collation == DEFAULT_COLLATION_OID || column.attcollation == DEFAULT_COLLATION_OID ||
         collation == column.attcollation;
}

}  // namespace

bool SettleForeignKey(const TriggerData* call) {
  if (!call->tg_trigger->tgisinternal || !HasTables()) {
    return false;
  }
  return RI_FKey_trigger_type(call->tg_trigger->tgfoid) == RI_TRIGGER_FK
             ? SettleHeapWrite(*call, LockParentsOfHeapRows) != InvalidCommandId
             : SettleRemovedKey(call);
}

void ForgetForeignKeyBatches() {
  ForgetLockedParents();
  ForgetRemovedKeys();
  ForgetHeapWrites();
}

FormData_pg_constraint ConstraintOf(Oid constraint) {
  HeapTuple row = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
  if (row == nullptr) {
    return {};
  }
  const FormData_pg_constraint form = *reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row));
  ReleaseSysCache(row);
  return form;
}

const ForeignKeyCacheInfo* FindForeignKey(Relation child, const Trigger& trigger) {
  for (const ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(RelationGetFKeyList(child))) {
    if (key->conoid == trigger.tgconstraint) {
      return Copy(key);
    }
  }
  return nullptr;
}

KeyEquality EqualityOf(Relation child, Relation parent, const ForeignKeyCacheInfo& key, int place) {
  const FormData_pg_attribute* own = TupleDescAttr(child->rd_att, key.conkey[place] - 1);
  const FormData_pg_attribute* other = TupleDescAttr(parent->rd_att, key.confkey[place] - 1);
  const Oid type = getBaseType(own->atttypid);
  const Oid equals = key.conpfeqop[place];
  if (!CollationsAgree(*own, *other) || !YieldsCollation(*own, *other) ||
      !YieldsCollation(*other, *own)) {
    return KeyEquality::kUnknown;
  }
  if (const Oid family = HashFamily(type); OidIsValid(family)) {
    return family == HashFamily(other->atttypid) && op_in_opfamily(equals, family)
               ? KeyEquality::kBuiltIn
               : KeyEquality::kUnknown;
  }
  const bool encoded = StorageType(type) == BYTEAOID;
  if (type != getBaseType(other->atttypid) ||
      (encoded && own->attcollation != other->attcollation)) {
    return KeyEquality::kUnknown;
  }
  if (type_is_array(type) && Max(own->atttypmod, other->atttypmod) >= 0) {
    return KeyEquality::kUnknown;  // PostgreSQL's own queries can fail to find the operator
  }
  Oid left = InvalidOid;
  Oid right = InvalidOid;
  op_input_types(equals, &left, &right);
  if (encoded && left == type && right == type && get_typtype(type) == TYPTYPE_BASE &&
      own->attcollation == get_typcollation(type)) {
    return KeyEquality::kOwnOperator;
  }
  if (equals != lookup_type_cache(type, TYPECACHE_EQ_OPR)->eq_opr) {
    return KeyEquality::kUnknown;  // such as the overlap of a PERIOD
  }
  return encoded || equals >= FirstGenbkiObjectId ? KeyEquality::kOnlyHere : KeyEquality::kAsStored;
}

bool HasKnownEquality(Relation child, Relation parent, const ForeignKeyCacheInfo& key) {
  for (int i = 0; i < key.nkeys; ++i) {
    if (EqualityOf(child, parent, key, i) == KeyEquality::kUnknown) {
      return false;
    }
  }
  return true;
}

bool GroupsCanCompare(Relation child, Relation parent, const ForeignKeyCacheInfo& key) {
  for (int i = 0; i < key.nkeys; ++i) {
    const KeyEquality equality = EqualityOf(child, parent, key, i);
    const Oid type = getBaseType(TupleDescAttr(child->rd_att, key.conkey[i] - 1)->atttypid);
    if (equality == KeyEquality::kOnlyHere ||
        (equality == KeyEquality::kOwnOperator &&
         !(GroupsHaveObject(TypeRelationId, type) &&
           GroupsHaveObject(OperatorRelationId, key.conpfeqop[i])))) {
      return false;
    }
  }
  return true;
}

}  // namespace pgquorum::sharding
