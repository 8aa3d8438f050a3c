// The files of this folder, compiled in by the build.
#pragma once

#include <string_view>

namespace pgquorum::http {

extern const std::string_view kPageHtml;
extern const std::string_view kPageCss;
extern const std::string_view kPageJs;

}  // namespace pgquorum::http

#include "base/pure.h"
