// The condition of an alert rule (docs/reference/alerts.md):
//
//   condition   = conjunction { OR conjunction }
//   conjunction = factor { AND factor }
//   factor      = NOT factor | "(" condition ")" | subject [ test ]
//   test        = comparison literal | IS [ NOT ] NULL
//
// Logic is three-valued, as in SQL.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "monitoring/alerts/subjects.h"

namespace pgquorum::alerts {

// In this order AND is the minimum and OR the maximum.
enum class Truth : uint8_t { kFalse, kUnknown, kTrue };

class Condition {
 public:
  static constexpr std::size_t kMaxInputBytes = 1024;
  static constexpr std::size_t kMaxTextBytes = 400;  // of text()
  static constexpr int kMaxDepth = 16;               // of parentheses and NOT

  // An error's detail names the character at which it was found, counted from 1.
  static Result<Condition> Parse(std::string_view input);

  // One line without comments, in uniform case and spacing. It parses to the same condition.
  const std::string& text() const { return text_; }
  Scope scope() const { return scope_; }
  bool Mentions(std::string_view subject_prefix) const;

  // Subjects of the cluster are read from `cluster`, all others from `instance`.
  Truth Evaluate(const Instance& cluster, const Instance& instance) const;
  // The values of its subjects, for people: "node.status = 'failed' (its server is not running)".
  std::string Describe(const Instance& cluster, const Instance& instance) const;

 private:
  friend class ConditionParser;

  enum class Operator : uint8_t { kEq, kNe, kLt, kLe, kGt, kGe, kIsNull, kNot, kAnd, kOr };
  struct Operation {
    Operator kind;
    const Subject* subject = nullptr;  // null for NOT, AND and OR
    Value literal = {};
  };

  static Truth Test(const Operation& operation, const Value& value);

  std::vector<Operation> postfix_;
  std::string text_;
  Scope scope_ = Scope::kCluster;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
