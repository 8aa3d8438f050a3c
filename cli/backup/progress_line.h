// The progress of long work on standard error: a bar on a terminal, elsewhere a line for each
// phase.
#pragma once

#include <cstdint>
#include <cstdio>
#include <string>
#include <utility>

#include "cli/common/console.h"

namespace pgquorum::cli {

class ProgressLine {
 public:
  ProgressLine() = default;
  ~ProgressLine() { Clear(); }
  ProgressLine(const ProgressLine&) = delete;
  ProgressLine& operator=(const ProgressLine&) = delete;

  void Show(const std::string& phase, uint32_t percent) {
    const bool is_new = std::exchange(phase_, phase) != phase;
    if (!StderrIsTerminal() || IsQuiet()) {
      if (is_new) {
        Say(phase);
      }
    } else if (std::exchange(percent_, percent) != percent || is_new) {
      const std::string bar(percent / 4, '#');
      std::fprintf(stderr, "\r\033[K[%-25s] %3u%% %s", bar.c_str(), percent, phase.c_str());
      drawn_ = true;
    }
  }

  void Clear() {
    if (std::exchange(drawn_, false)) {
      std::fputs("\r\033[K", stderr);
    }
  }

 private:
  std::string phase_;
  uint32_t percent_ = 0;
  bool drawn_ = false;
};

}  // namespace pgquorum::cli
