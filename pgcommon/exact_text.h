// A value as text from which its type's input function makes the same value again. Two output
// functions do not give that: xml drops its declaration and a leading newline, and tsquery the
// parentheses of a & (b & c). Rows that travel as text would change.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::pg {

// Whether the type is one of those two, or has one inside.
bool HasLossyOutput(Oid type);
// The same for xml alone.
bool ContainsXml(Oid type);

// Plain memory; it may raise. Like any output, the text depends on settings such as datestyle.
class ExactOutput {
 public:
  explicit ExactOutput(Oid type);

  char* operator()(Datum value);

 private:
  Oid type_;
  bool lossy_;
  FmgrInfo output_ = {};
};

inline char* ExactText(Oid type, Datum value) {
  return ExactOutput(type)(value);
}

// Between these, values are printed and read as on the connections between servers, whatever the
// session has set. That ends with the transaction if an error comes between.
int BeginPlainOutput();
void EndPlainOutput(int level);

}  // namespace pgquorum::pg
