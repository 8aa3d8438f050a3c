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
  void Bind(Fragment& fragment) const;

 private:
  List* values_ = NIL;
  Bitmapset* fallible_ = nullptr;
  ExprContext* context_ = nullptr;
};

}  // namespace pgquorum::sharding
