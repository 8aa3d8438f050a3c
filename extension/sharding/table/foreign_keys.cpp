#include "extension/sharding/table/foreign_keys.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/table/heap_writes.h"
#include "extension/sharding/table/parent_locks.h"
#include "extension/sharding/table/removed_keys.h"

namespace pgquorum::sharding {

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
  if (Max(own->attcollation, other->attcollation) >= FirstNormalObjectId ||
      !OidIsValid(get_array_type(type))) {
    return KeyEquality::kUnknown;
  }
  if (const Oid family = HashFamily(type); OidIsValid(family)) {
    return family == HashFamily(other->atttypid) && op_in_opfamily(equals, family)
               ? KeyEquality::kBuiltIn
               : KeyEquality::kUnknown;
  }
  if (type != getBaseType(other->atttypid) || own->attcollation != get_typcollation(type) ||
      own->attcollation != other->attcollation) {
    return KeyEquality::kUnknown;
  }
  if (type_is_enum(type)) {
    return equals < FirstGenbkiObjectId ? KeyEquality::kEnum : KeyEquality::kUnknown;
  }
  Oid left = InvalidOid;
  Oid right = InvalidOid;
  op_input_types(equals, &left, &right);
  return left == type && right == type && get_typtype(type) == TYPTYPE_BASE &&
                 StorageType(type) == BYTEAOID
             ? KeyEquality::kOwnOperator
             : KeyEquality::kUnknown;
}

bool HasKnownEquality(Relation child, Relation parent, const ForeignKeyCacheInfo& key) {
  for (int i = 0; i < key.nkeys; ++i) {
    if (EqualityOf(child, parent, key, i) == KeyEquality::kUnknown) {
      return false;
    }
  }
  return true;
}

}  // namespace pgquorum::sharding
