// Computes the parameters for each run of a Distributed Scan.
#pragma once

#include "extension/sharding/plan/scan_plan.h"
#include "extension/sharding/session/fragment.h"

namespace pgquorum::sharding {

class ScanValues {
 public:
  ScanValues() = default;
  ScanValues(const ScanPlan& plan, PlanState* scan);

  // Sets its parameters and deferred errors, in the current memory context.
  void Bind(Fragment& fragment);

 private:
  struct Term;
  struct Guard;
  struct Parameter;

  Term* TermFor(Node* expression);
  Guard* GuardFor(Node* test);

  PlanState* scan_ = nullptr;
  List* parameters_ = NIL;
  List* terms_ = NIL;
};

}  // namespace pgquorum::sharding
