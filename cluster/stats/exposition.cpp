#include "cluster/stats/exposition.h"

#include <array>
#include <charconv>

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

constexpr std::array kTypeNames = {"counter", "gauge", "histogram", "untyped"};

// The length of the UTF-8 character that `text` begins with; 0 if it is malformed.
std::size_t CharacterLength(std::string_view text) {
  const auto lead = static_cast<uint8_t>(text[0]);
  if (lead < 0x80) {
    return 1;
  }
  const std::size_t length = lead < 0xE0 ? 2 : lead < 0xF0 ? 3 : 4;
  if (lead < 0xC2 || lead > 0xF4 || text.size() < length) {
    return 0;
  }
  uint32_t code = lead & (0x7FU >> length);
  for (const char next : text.substr(1, length - 1)) {
    if ((static_cast<uint8_t>(next) & 0xC0) != 0x80) {
      return 0;
    }
    code = code << 6 | (static_cast<uint8_t>(next) & 0x3FU);
  }
  constexpr std::array<uint32_t, 5> kSmallest = {0, 0, 0x80, 0x800, 0x10000};
  const bool surrogate = code >= 0xD800 && code < 0xE000;
  return code < kSmallest[length] || code > 0x10FFFF || surrogate ? 0 : length;
}

// One byte that is not UTF-8 would make Prometheus reject the whole page.
void AppendEscaped(std::string& out, std::string_view text, bool quoted) {
  while (!text.empty()) {
    const std::size_t length = CharacterLength(text);
    if (length == 0 || text[0] == '\0') {
      out += "\xEF\xBF\xBD";
    } else if (text[0] == '\n') {
      out += "\\n";
    } else {
      out += text[0] == '\\' || (quoted && text[0] == '"') ? "\\" : "";
      out += text.substr(0, length);
    }
    text.remove_prefix(length == 0 ? 1 : length);
  }
}

void AppendLabels(std::string& out, Labels labels) {
  for (const auto& [name, value] : labels) {
    if (!value.empty()) {
      out.append(out.empty() ? "" : ",").append(name).append("=\"");
      AppendEscaped(out, value, true);
      out += '"';
    }
  }
}

// The shortest digits that give the value back, without an exponent where that fits.
std::string Digits(double value) {
  std::array<char, 32> text{};
  auto result = std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed);
  if (result.ec != std::errc()) {
    result = std::to_chars(text.begin(), text.end(), value);
  }
  return {text.begin(), result.ptr};
}

}  // namespace

Exposition::Exposition(Labels common) {
  AppendLabels(common_, common);
}

void Exposition::Begin(std::string_view name, MetricType type, std::string_view help) {
  name_ = name;
  text_.append("# HELP ").append(name).append(" ");
  AppendEscaped(text_, help, false);
  text_.append("\n# TYPE ").append(name).append(" ");
  text_.append(kTypeNames[static_cast<std::size_t>(type)]).append("\n");
}

void Exposition::Add(double value, Labels labels) {
  if (value >= 0) {
    AddLine("", value, labels);
  }
}

void Exposition::AddHistogram(std::span<const Bucket> buckets, uint64_t count, double sum) {
  for (const Bucket& bucket : buckets) {
    AddLine("_bucket", static_cast<double>(bucket.count), {{"le", Digits(bucket.bound)}});
  }
  AddLine("_bucket", static_cast<double>(count), {{"le", "+Inf"}});
  AddLine("_sum", sum, {});
  AddLine("_count", static_cast<double>(count), {});
}

void Exposition::AddLine(std::string_view suffix, double value, Labels labels) {
  std::string all = common_;
  AppendLabels(all, labels);
  text_.append(name_).append(suffix);
  if (!all.empty()) {
    text_.append("{").append(all).append("}");
  }
  text_.append(" ").append(Digits(value)).append("\n");
}

}  // namespace pgquorum::stats
