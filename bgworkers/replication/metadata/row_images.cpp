#include "bgworkers/replication/metadata/row_images.h"

#include <cstring>
#include <new>

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "common/cryptohash.h"
#include "common/sha2.h"
#include "lib/stringinfo.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
}

#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

namespace {

int CompareColumnNames(const ListCell* a, const ListCell* b) {
  return strcmp(NameStr(static_cast<Form_pg_attribute>(lfirst(a))->attname),
                NameStr(static_cast<Form_pg_attribute>(lfirst(b))->attname));
}

RowImage ImageOfValues(Relation relation, const Datum* values, const bool* nulls) {
  RowPrinter printer(relation);
  const RowTexts texts = printer.Print(values, nulls);
  printer.End();
  return {DigestOf(texts), ArrayOf(texts)};
}

}  // namespace

// SHA-256, as a user who could make two rows collide could make the sites differ.
keyless::Digest DigestOf(const RowTexts& texts) {
  pg_cryptohash_ctx* hash = pg_cryptohash_create(PG_SHA256);
  bool ok = pg_cryptohash_init(hash) == 0;
  auto add = [&](const char* bytes, Size size) {
    ok = ok && pg_cryptohash_update(hash, reinterpret_cast<const uint8*>(bytes), size) == 0;
  };
  for (int i = 0; i < texts.count; ++i) {
    add(texts.values[i] == nullptr ? "n" : "v", 1);
    if (texts.values[i] != nullptr) {
      add(texts.values[i], strlen(texts.values[i]) + 1);
    }
  }
  uint8 whole[PG_SHA256_DIGEST_LENGTH];
  if (!ok || pg_cryptohash_final(hash, whole, sizeof(whole)) != 0) {
    elog(ERROR, "could not compute the digest of a row: %s", pg_cryptohash_error(hash));
  }
  pg_cryptohash_free(hash);
  keyless::Digest digest;
  memcpy(digest.data(), whole, digest.size());
  return digest;
}

RowTexts TextsIn(Datum array) {
  Datum* values = nullptr;
  bool* nulls = nullptr;
  RowTexts texts = {};
  deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &values, &nulls,
                    &texts.count);
  texts.values = static_cast<char**>(palloc(sizeof(char*) * static_cast<Size>(texts.count)));
  for (int i = 0; i < texts.count; ++i) {
    texts.values[i] = nulls[i] ? nullptr : TextDatumGetCString(values[i]);
  }
  return texts;
}

Datum ArrayOf(const RowTexts& texts) {
  ArrayBuildState* array = initArrayResult(TEXTOID, CurrentMemoryContext, true);
  for (int i = 0; i < texts.count; ++i) {
    text* value = cstring_to_text(texts.values[i] == nullptr ? "" : texts.values[i]);
    accumArrayResult(array, PointerGetDatum(value), texts.values[i] == nullptr, TEXTOID,
                     CurrentMemoryContext);
    pfree(value);
  }
  return makeArrayResult(array, CurrentMemoryContext);
}

RowImage ImageOf(Relation relation, TupleTableSlot* row) {
  slot_getallattrs(row);
  return ImageOfValues(relation, row->tts_values, row->tts_isnull);
}

RowImage ImageOf(Relation relation, HeapTuple row) {
  const auto count = static_cast<Size>(RelationGetDescr(relation)->natts);
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * count));
  auto* nulls = static_cast<bool*>(palloc(count));
  heap_deform_tuple(row, RelationGetDescr(relation), values, nulls);
  return ImageOfValues(relation, values, nulls);
}

List* ImageColumns(Relation relation) {
  List* columns = NIL;
  for (int i = 0; i < RelationGetDescr(relation)->natts; ++i) {
    if (Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i); Travels(column)) {
      columns = lappend(columns, column);
    }
  }
  list_sort(columns, CompareColumnNames);
  List* numbers = NIL;
  ListCell* cell = nullptr;
  foreach (cell, columns) {
    numbers = lappend_int(numbers, static_cast<Form_pg_attribute>(lfirst(cell))->attnum);
  }
  return numbers;
}

RowPrinter::RowPrinter(Relation relation)
    : columns_(ImageColumns(relation)),
      outputs_(static_cast<pg::ExactOutput*>(
          palloc(sizeof(pg::ExactOutput) * static_cast<Size>(list_length(columns_))))) {
  for (int i = 0; i < list_length(columns_); ++i) {
    const int place = list_nth_int(columns_, i) - 1;
    new (&outputs_[i]) pg::ExactOutput(TupleDescAttr(RelationGetDescr(relation), place)->atttypid);
  }
  if (const TableRules& rules = RulesOf(relation);
      rules.text_needs_settings || rules.merging != nullptr) {
    settings_level_ = pg::BeginPlainOutput();
  }
}

RowTexts RowPrinter::Print(const Datum* values, const bool* nulls) {
  RowTexts texts = {list_length(columns_), nullptr};
  texts.values = static_cast<char**>(palloc(sizeof(char*) * static_cast<Size>(texts.count)));
  for (int i = 0; i < texts.count; ++i) {
    const int place = list_nth_int(columns_, i) - 1;
    texts.values[i] = nulls[place] ? nullptr : outputs_[i](values[place]);
  }
  return texts;
}

keyless::Digest RowPrinter::DigestOfRow(TupleTableSlot* row) {
  if (row_memory_ == nullptr) {
    row_memory_ =
        AllocSetContextCreate(CurrentMemoryContext, "pgquorum row text", ALLOCSET_DEFAULT_SIZES);
  }
  slot_getallattrs(row);
  MemoryContext caller = MemoryContextSwitchTo(row_memory_);
  const keyless::Digest digest = DigestOf(Print(row->tts_values, row->tts_isnull));
  MemoryContextSwitchTo(caller);
  MemoryContextReset(row_memory_);
  return digest;
}

void RowPrinter::End() const {
  if (row_memory_ != nullptr) {
    MemoryContextDelete(row_memory_);
  }
  if (settings_level_ != 0) {
    pg::EndPlainOutput(settings_level_);
  }
}

List* PartsOf(Oid table, LOCKMODE lock) {
  LockRelationOid(table, lock);
  return get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE
             ? find_all_inheritors(table, lock, nullptr)
             : list_make1_oid(table);
}

List* LeavesOf(Oid table, LOCKMODE lock) {
  List* leaves = NIL;
  ListCell* cell = nullptr;
  foreach (cell, PartsOf(table, lock)) {
    if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_RELATION) {
      leaves = lappend_oid(leaves, lfirst_oid(cell));
    }
  }
  return leaves;
}

}  // namespace pgquorum::replication::server
