#include "base/program_output.h"

#include <gtest/gtest.h>

#include <utility>

namespace pgquorum {
namespace {

TEST(ErrorReason, IsTheFirstError) {
  for (const auto& [output, reason] : {
           std::pair("12:00 ERROR: Failed: no plug\n\n12:00 ERROR: Please use '-h' for usage\n\n",
                     "ERROR: Failed: no plug"),
           {"WARNING:root:Parse error: Ignoring it\n\nERROR:root:Failed: no plug\nERROR:root:more",
            "ERROR:root:Failed: no plug"},
           {"Traceback:\n    except OSError:\nKeyError: 'ip'\nbye", "KeyError: 'ip'"},
           {"P00  ERROR: [041]: unable to open:\n      denied\nINFO: end",
            "ERROR: [041]: unable to open: denied"},
           {"P00   WARN: unable to check: FATAL:  no role\nERROR: [056]: none", "FATAL:  no role"},
           {"LOG:  syntax error: ignored\n12:00 PANIC:  no checkpoint", "PANIC:  no checkpoint"},
           {"10%\r20%\rtool: error: failed: FATAL:  no role\ntool: removing",
            "tool: error: failed: FATAL:  no role"},
           {"error:", "error:"},
       }) {
    EXPECT_EQ(ErrorReason(output), reason);
  }
}

TEST(ErrorReason, IsOtherwiseTheLastLineThatSaysSomething) {
  EXPECT_EQ(ErrorReason("connecting\nlogin refused\r\n\tat line 3\n\n"), "login refused");
  EXPECT_EQ(ErrorReason("rm: missing operand\nTry 'rm --help' for more."), "rm: missing operand");
  EXPECT_EQ(ErrorReason("\n  indented\377 \n"), "indented?");
  EXPECT_EQ(ErrorReason("long", 2), "lo");
  EXPECT_EQ(ErrorReason(" \n"), "");
}

}  // namespace
}  // namespace pgquorum
