#include "extension/sharding/codec.h"

#include "pgcommon/exact_text.h"
#include "pgcommon/guard.h"

extern "C" {
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "utils/xml.h"
}

#include <algorithm>
#include <bitset>
#include <span>
#include <utility>

namespace pgquorum::sharding {
namespace {

// The binary formats have text in the client's encoding, which a group does not share.
template <typename F>
void InDatabaseEncoding(F body) {
  const int client = pg_get_client_encoding();
  if (client == GetDatabaseEncoding()) {
    return body();
  }
  SetClientEncoding(GetDatabaseEncoding());
  pg::Finally(body, [client] { SetClientEncoding(client); });
}

// Begins a value that is sent as text. No binary format of a type that has xml inside begins so.
constexpr char kTextMark = '\1';

// The encoding in which xml_recv() reads this text; -1 if that is not certain.
int DeclaredEncoding(std::string_view xml) {
  if (!xml.starts_with("<?xml")) {
    return PG_UTF8;
  }
  if (!xml.starts_with("<?xml version=\"1.0\"") && !xml.starts_with("<?xml version='1.0'")) {
    return -1;
  }
  const std::string_view declaration = xml.substr(0, xml.find("?>"));
  const std::size_t attribute = declaration.find("encoding");
  if (attribute == std::string_view::npos) {
    return PG_UTF8;
  }
  const std::string_view name = declaration.substr(declaration.find_first_of("'\"", attribute) + 1);
  return pg_char_to_encoding(
      pnstrdup(name.data(), std::min(name.find_first_of("'\""), name.size())));
}

void WriteMarkedText(StringInfo out, Oid type, Datum value) {
  const int level = pg::BeginPlainOutput();
  PutBytes(out, psprintf("%c%s", kTextMark, pg::ExactText(type, value)));
  pg::EndPlainOutput(level);
}

// xml_send() drops or rewrites the declaration, but xml_recv() keeps what it gets. Marked text is
// the last resort, because release 0.2.0 cannot read it.
void WriteXml(StringInfo out, Datum value) {
  char* xml = TextDatumGetCString(value);
  const int encoding = DeclaredEncoding(xml);
  if (encoding == PG_UTF8 || encoding == GetDatabaseEncoding()) {
    PutBytes(out, pg_server_to_any(xml, static_cast<int>(strlen(xml)), encoding));
  } else {
    WriteMarkedText(out, XMLOID, value);
  }
  pfree(xml);
}

// Whether xml_send() would change a part of this array or row. Outside of UTF-8 it adds a
// declaration.
bool SendIsLossy(Oid type, Datum value) {
  Oid output = InvalidOid;
  bool varlena = false;
  getTypeOutputInfo(type, &output, &varlena);
  return GetDatabaseEncoding() != PG_UTF8 ||
         strcmp(pg::ExactText(type, value), OidOutputFunctionCall(output, value)) != 0;
}

Datum ReadMarkedText(const StringInfoData& bytes, Oid type) {
  pg_verifymbstr(bytes.data, bytes.len, false);
  Oid input = InvalidOid;
  Oid parameter = InvalidOid;
  getTypeInputInfo(type, &input, &parameter);
  const int level = pg::BeginPlainOutput();
  const Datum value = OidInputFunctionCall(
      input, pnstrdup(bytes.data + 1, static_cast<Size>(bytes.len - 1)), parameter, -1);
  pg::EndPlainOutput(level);
  return value;
}

Oid LookUpStorageType(Oid type) {
  type = getBaseType(type);
  HeapTuple tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(type));
  const auto* form = reinterpret_cast<Form_pg_type>(GETSTRUCT(tuple));
  const std::string_view name = NameStr(form->typname);
  // A group would look a regclass or regconfig up in its own catalogs.
  const bool shared = type < FirstGenbkiObjectId && form->typtype != TYPTYPE_COMPOSITE &&
                      !name.starts_with("reg") && !name.starts_with("_reg");
  Oid stored = form->typtype == TYPTYPE_ENUM ? OIDOID : shared ? type : BYTEAOID;
  if (form->typtype == TYPTYPE_PSEUDO || !OidIsValid(form->typsend) ||
      !OidIsValid(form->typreceive)) {
    stored = InvalidOid;
  }
  ReleaseSysCache(tuple);
  return stored;
}

}  // namespace

// Planning asks many times for each query, and built-in types never change.
Oid StorageType(Oid type) {
  static std::bitset<FirstGenbkiObjectId> stored_as_is;
  if (type < FirstGenbkiObjectId && stored_as_is[type]) {
    return type;
  }
  const Oid stored = LookUpStorageType(type);
  if (stored == type) {
    stored_as_is[type] = true;
  }
  return stored;
}

char* GetText(StringInfo in) {
  const std::string_view bytes = GetBytes(in);
  pg_verifymbstr(bytes.data(), static_cast<int>(bytes.size()), false);
  return bytes.empty() ? pstrdup("") : pnstrdup(bytes.data(), bytes.size());
}

ValueCodec::ValueCodec(Oid type) : type_(type < FirstGenbkiObjectId ? type : getBaseType(type)) {
  if (type_ == INT4OID || type_ == OIDOID ||
      (type_ >= FirstGenbkiObjectId && type_is_enum(type_))) {
    kind_ = Kind::kWord;
  } else if (type_ == INT8OID) {
    kind_ = Kind::kDoubleWord;
  } else if (type_ == TEXTOID || type_ == VARCHAROID || type_ == BPCHAROID) {
    kind_ = Kind::kText;
  } else if (pg::ContainsXml(type_)) {
    kind_ = Kind::kXml;
  }
}

void ValueCodec::Write(StringInfo out, Datum value, bool is_null) {
  if (is_null) {
    return PutBytes(out, {});
  }
  if (kind_ == Kind::kWord) {
    return Put(out, 4, DatumGetInt32(value));
  }
  if (kind_ == Kind::kDoubleWord) {
    return Put(out, 8, DatumGetInt64(value) >> 32, DatumGetInt64(value));
  }
  if (type_ == XMLOID) {
    return WriteXml(out, value);
  }
  if (kind_ == Kind::kXml && SendIsLossy(type_, value)) {
    return WriteMarkedText(out, type_, value);
  }
  bytea* bytes = nullptr;
  if (kind_ == Kind::kText) {
    bytes = DatumGetTextPP(value);
  } else {
    if (!OidIsValid(send_.fn_oid)) {
      Oid function = InvalidOid;
      bool varlena = false;
      getTypeBinaryOutputInfo(type_, &function, &varlena);
      fmgr_info_cxt(function, &send_, context_);
    }
    InDatabaseEncoding([&] { bytes = SendFunctionCall(&send_, value); });
  }
  PutBytes(out, {VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes)});
  if (PointerGetDatum(bytes) != value) {
    pfree(bytes);
  }
}

Datum ValueCodec::Read(StringInfo in, bool* is_null) {
  StringInfoData bytes = Reader(GetBytes(in));
  *is_null = bytes.data == nullptr;
  if (*is_null) {
    return 0;
  }
  Datum value = 0;
  if (kind_ == Kind::kText) {
    pg_verifymbstr(bytes.data, bytes.len, false);
    return PointerGetDatum(cstring_to_text_with_len(bytes.data, bytes.len));
  }
  if (kind_ == Kind::kXml && bytes.len > 0 && bytes.data[0] == kTextMark) {
    return ReadMarkedText(bytes, type_);
  }
  // tsqueryrecv() refuses a query without words, which a search for a stop word is.
  if (type_ == TSQUERYOID && BytesOf(bytes) == std::string_view("\0\0\0\0", 4)) {
    return PointerGetDatum(cstring_to_text_with_len(bytes.data, bytes.len));
  }
  if (kind_ == Kind::kWord) {
    value = Int32GetDatum(Get(&bytes));
  } else if (kind_ == Kind::kDoubleWord) {
    value = Int64GetDatum(pq_getmsgint64(&bytes));
  } else {
    if (!OidIsValid(receive_.fn_oid)) {
      Oid function = InvalidOid;
      getTypeBinaryInputInfo(type_, &function, &io_parameter_);
      fmgr_info_cxt(function, &receive_, context_);
    }
    // Receive functions write to their input, and expect it to be terminated.
    bytes.data = static_cast<char*>(
        memcpy(NewArray<char>(bytes.len + 1), bytes.data, static_cast<Size>(bytes.len)));
    const auto receive = [&] {
      InDatabaseEncoding(
          [&] { value = ReceiveFunctionCall(&receive_, &bytes, io_parameter_, -1); });
    };
    if (kind_ == Kind::kXml) {
      // A stored fragment stays readable in a session that takes only documents.
      const int option = std::exchange(xmloption, XMLOPTION_CONTENT);
      pg::Finally(receive, [option] { xmloption = option; });
    } else {
      receive();
    }
  }
  pq_getmsgend(&bytes);
  return value;
}

List* LiveColumns(TupleDesc columns) {
  List* numbers = NIL;
  for (int i = 0; i < columns->natts; ++i) {
    numbers = TupleDescAttr(columns, i)->attisdropped ? numbers : lappend_int(numbers, i + 1);
  }
  return numbers;
}

RowCodec::RowCodec(TupleDesc columns) : RowCodec(columns, LiveColumns(columns)) {}

RowCodec::RowCodec(TupleDesc columns, const List* numbers)
    : columns_(NewArray<Column>(list_length(numbers))), count_(list_length(numbers)) {
  for (int i = 0; i < count_; ++i) {
    const int index = list_nth_int(numbers, i) - 1;
    columns_[i] = {index, ValueCodec(TupleDescAttr(columns, index)->atttypid)};
  }
}

void RowCodec::Write(StringInfo out, TupleTableSlot* slot) {
  slot_getallattrs(slot);
  for (auto& [index, codec] : std::span(columns_, columns_ + count_)) {
    codec.Write(out, slot->tts_values[index], slot->tts_isnull[index]);
  }
}

void RowCodec::WriteSized(StringInfo out, TupleTableSlot* slot) {
  Put(out, 0);
  const int begin = out->len;
  Write(out, slot);
  const uint32 size = pg_hton32(static_cast<uint32>(out->len - begin));
  memcpy(out->data + begin - sizeof size, &size, sizeof size);
}

void RowCodec::Read(StringInfo in, TupleTableSlot* slot) {
  ExecClearTuple(slot);
  memset(slot->tts_isnull, 1, static_cast<Size>(slot->tts_tupleDescriptor->natts));
  for (auto& [index, codec] : std::span(columns_, columns_ + count_)) {
    slot->tts_values[index] = codec.Read(in, &slot->tts_isnull[index]);
  }
  ExecStoreVirtualTuple(slot);
}

void RowCodec::Read(std::string_view row, TupleTableSlot* slot) {
  StringInfoData in = Reader(row);
  Read(&in, slot);
  pq_getmsgend(&in);
}

}  // namespace pgquorum::sharding
