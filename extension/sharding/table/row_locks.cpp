#include "extension/sharding/table/row_locks.h"

#include "extension/sharding/table/ddl.h"

namespace pgquorum::sharding {

const char* LockingClause(LockTupleMode mode, LockWaitPolicy policy) {
  constexpr std::array kModes = {"KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"};
  constexpr std::array kPolicies = {"", " SKIP LOCKED", " NOWAIT"};
  return psprintf("FOR %s%s", kModes[mode], kPolicies[policy]);
}

bool SharesKeysAtAnyCopy(Relation relation) {
  return !bms_is_empty(RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_PRIMARY_KEY));
}

bool LockOtherCopies(Relation relation, TupleTableSlot* row, CommandId command,
                     LockWaitPolicy policy) {
  const GroupSet others = ActiveGroups() - GroupSet::Of(ActiveGroups().front());
  if (others.empty() || !SharesKeysAtAnyCopy(relation)) {
    return true;
  }
  const Bitmapset* key = RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
  Fragment fragment = {
      .parameters = makeParamList(bms_num_members(key)), .command = command, .writes = true};
  StringInfo condition = makeStringInfo();
  for (int i = 0, bit = bms_next_member(key, -1); bit >= 0; bit = bms_next_member(key, bit), ++i) {
    const FormData_pg_attribute* column =
        TupleDescAttr(relation->rd_att, bit + FirstLowInvalidHeapAttributeNumber - 1);
    ParamExternData& value = fragment.parameters->params[i];
    value.ptype = column->atttypid;
    value.value = slot_getattr(row, column->attnum, &value.isnull);
    appendStringInfo(condition, "%s c.%s = $%d", i == 0 ? "WHERE" : " AND",
                     quote_identifier(NameStr(column->attname)), i + 1);
  }
  fragment.sql = psprintf("SELECT FROM %s c %s %s", TableOf(relation).ChunkName(), condition->data,
                          LockingClause(LockTupleExclusive, policy));
  GroupSnapshot* snapshot = GroupSnapshot::Make(true);
  snapshot->Need(others);
  snapshot->Take(false);
  FragmentCursor cursor;
  cursor.Begin({{}, others});
  cursor.Open(fragment, *snapshot);
  const bool locked = cursor.counters().processed == others.size();
  if (!locked && policy != LockWaitSkip) {
    ereport(ERROR,
            (errcode(ERRCODE_DATA_CORRUPTED), errmsg("the copies of a reference table differ"),
             errhint("Copy it anew with VACUUM FULL.")));
  }
  return locked;
}

}  // namespace pgquorum::sharding
