#include "monitoring/alerts/condition.h"

#include <algorithm>
#include <set>

#include "base/text.h"
#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {
namespace {

Truth TruthOf(bool holds) {
  return holds ? Truth::kTrue : Truth::kFalse;
}

Value Folded(const Value& value) {
  const auto* text = std::get_if<std::string>(&value);
  return text == nullptr ? value : Value(AsciiLower(*text));
}

}  // namespace

bool Condition::Mentions(std::string_view subject_prefix) const {
  return std::any_of(postfix_.begin(), postfix_.end(), [&](const Operation& operation) {
    return operation.subject != nullptr && operation.subject->name.starts_with(subject_prefix);
  });
}

Truth Condition::Test(const Operation& operation, const Value& value) {
  const bool unknown = std::holds_alternative<std::monostate>(value);
  if (operation.kind == Operator::kIsNull) {
    return TruthOf(unknown);
  }
  if (unknown) {
    return Truth::kUnknown;
  }
  switch (operation.kind) {
    case Operator::kEq:
      return TruthOf(Folded(value) == operation.literal);
    case Operator::kNe:
      return TruthOf(Folded(value) != operation.literal);
    case Operator::kLt:
      return TruthOf(value < operation.literal);
    case Operator::kLe:
      return TruthOf(value <= operation.literal);
    case Operator::kGt:
      return TruthOf(value > operation.literal);
    default:
      return TruthOf(value >= operation.literal);
  }
}

Truth Condition::Evaluate(const Instance& cluster, const Instance& instance) const {
  std::vector<Truth> stack;
  for (const Operation& operation : postfix_) {
    if (const Subject* subject = operation.subject) {
      const Instance& source = subject->scope == Scope::kCluster ? cluster : instance;
      stack.push_back(Test(operation, source.Get(*subject)));
      continue;
    }
    const Truth last = stack.back();
    if (operation.kind == Operator::kNot) {
      stack.back() = last == Truth::kUnknown ? last : TruthOf(last == Truth::kFalse);
      continue;
    }
    stack.pop_back();
    stack.back() = operation.kind == Operator::kAnd ? std::min(stack.back(), last)
                                                    : std::max(stack.back(), last);
  }
  return stack.empty() ? Truth::kUnknown : stack.back();
}

std::string Condition::Describe(const Instance& cluster, const Instance& instance) const {
  std::string description;
  std::set<const Subject*> described;
  std::set<std::string_view> notes;
  for (const Operation& operation : postfix_) {
    const Subject* subject = operation.subject;
    if (subject == nullptr || !described.insert(subject).second) {
      continue;
    }
    const Instance& source = subject->scope == Scope::kCluster ? cluster : instance;
    description.append(description.empty() ? "" : ", ").append(subject->name).append(" = ");
    description.append(ToString(source.Get(*subject)));
    if (const std::string_view note = source.Note(*subject);
        !note.empty() && notes.insert(note).second) {
      description.append(" (").append(note).append(")");
    }
  }
  return description;
}

}  // namespace pgquorum::alerts
