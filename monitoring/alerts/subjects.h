// What a condition can speak about, and the values that a node observes.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace pgquorum::alerts {

// What a rule raises one alert for.
enum class Scope : uint8_t { kCluster, kNode, kFailover };
enum class Type : uint8_t { kBoolean, kNumber, kText };
const char* ToString(Scope scope);
const char* ToString(Type type);

struct Subject {
  std::string_view name;
  Scope scope;
  Type type;
  std::string_view description;
  std::string_view choices = {};  // of a text, separated by ", "; empty: any
};

std::span<const Subject> Subjects();
const Subject* FindSubject(std::string_view name);

// std::monostate is an unknown value.
using Value = std::variant<std::monostate, bool, double, std::string>;
// As a literal of the condition language.
std::string ToString(const Value& value);

// The cluster, one node or one failover.
class Instance {
 public:
  explicit Instance(std::string name = "cluster") : name_(std::move(name)) {}

  const std::string& name() const { return name_; }
  // `note` explains the value in notifications. The subject must exist and have the value's type.
  void Set(std::string_view subject, Value value, std::string note = {});
  const Value& Get(const Subject& subject) const;
  std::string_view Note(const Subject& subject) const;

 private:
  struct Fact {
    Value value;
    std::string note;
  };

  std::string name_;
  std::map<const Subject*, Fact> facts_;
};

struct Observation {
  Instance cluster;
  std::vector<Instance> nodes;
  std::vector<Instance> failovers;

  std::span<const Instance> InScope(Scope scope) const;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
