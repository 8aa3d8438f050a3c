#include "cluster/fencing/shell_words.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::fencing {
namespace {

bool IsOneOf(char c, std::string_view set) {
  return set.find(c) != std::string_view::npos;
}

class ShellSplitter {
 public:
  explicit ShellSplitter(std::string_view text) : text_(text) {}

  ShellScript Split() && {
    ReadCommands('\0');
    return std::move(script_);
  }

 private:
  bool AtEnd() const { return at_ >= text_.size(); }
  bool Sees(std::string_view text) const { return text_.substr(at_).starts_with(text); }

  // Up to and including `closer`; 0 stands for the end of the text.
  void ReadCommands(char closer) {
    std::vector<ShellWord> words;
    const auto end_command = [&] {
      if (!words.empty()) {
        script_.commands.push_back(std::exchange(words, {}));
      }
    };
    bool is_file = false;  // the next word belongs to a redirection
    while (!AtEnd() && text_[at_] != closer) {
      const char c = text_[at_];
      if (IsOneOf(c, " \t") || Sees("\\\n")) {
        at_ += c == '\\' ? 2 : 1;
      } else if (c == '#') {
        at_ = std::min(text_.find('\n', at_), text_.size());
      } else if (IsOneOf(c, "<>")) {
        script_.diverts_input |= c == '<';
        at_ += Sees(">&") || Sees("<&") || Sees(">|") ? 2U : 1U;
        is_file = true;
      } else if (IsOneOf(c, ";&|()\n")) {
        script_.diverts_input |= IsOneOf(c, "&|");
        end_command();
        ++at_;
      } else {
        ShellWord word = ReadWord(closer);
        const bool is_descriptor = word.text.size() == 1 && IsOneOf(word.text[0], "0123456789") &&
                                   (Sees("<") || Sees(">"));
        if (!std::exchange(is_file, false) && !is_descriptor) {
          words.push_back(std::move(word));
        }
      }
    }
    end_command();
    script_.complete &= AtEnd() == (closer == '\0');
    at_ = std::min(at_ + 1, text_.size());
  }

  ShellWord ReadWord(char closer) {
    ShellWord word;
    char quote = '\0';
    while (!AtEnd() &&
           (quote != '\0' || (text_[at_] != closer && !IsOneOf(text_[at_], " \t\n;&|()<>")))) {
      const char c = text_[at_];
      if (quote == '\0' ? IsOneOf(c, "'\"") : c == quote) {
        quote = quote == '\0' ? c : '\0';
        ++at_;
      } else if (quote != '\'' && c == '\\' && at_ + 1 < text_.size()) {
        word.text += Sees("\\\n") ? "" : text_.substr(at_ + 1, 1);
        at_ += 2;
      } else if (quote != '\'' && IsOneOf(c, "$`")) {
        ReadExpansion(word, quote != '\0');
      } else {
        word.text += text_[at_++];
      }
    }
    script_.complete &= quote == '\0';
    word.end = at_;
    return word;
  }

  void ReadExpansion(ShellWord& word, bool quoted) {
    const std::size_t begin = at_;
    const bool action = Sees("$1") || Sees("${1}");
    word.has_action |= action || Sees("$@") || Sees("$*");
    word.may_split |= !quoted && !action && !Sees("$2") && !Sees("${2}");
    if (Sees("`")) {
      ++at_;
      ReadCommands('`');
    } else if (Sees("$(")) {
      at_ += 2;
      ReadCommands(')');
    } else {
      ++at_;
    }
    word.text += text_.substr(begin, at_ - begin);
  }

  std::string_view text_;
  std::size_t at_ = 0;
  ShellScript script_;
};

}  // namespace

ShellScript SplitShellScript(std::string_view script) {
  return ShellSplitter(script).Split();
}

}  // namespace pgquorum::fencing
