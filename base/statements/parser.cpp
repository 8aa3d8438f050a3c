#include "base/statements/parser.h"

#include <algorithm>
#include <span>

#include "base/text.h"
#include "base/statements/lexer.h"

#include "base/pure.h"

namespace pgquorum::statements {
namespace {

// In a pattern, :name is a value, (name a list in parentheses, *name a list without, and ?name
// the text up to the next clause. Anything else stands for itself. Every form may end with
// WITH option = value, …; options and names are the function's arguments.
struct Form {
  std::string_view function;
  std::string_view pattern;
  std::string_view options;
};

constexpr std::string_view kWaits = "timeout dry_run";
constexpr std::string_view kForces = "accept_loss timeout dry_run";
constexpr std::string_view kAlertOptions =
    "severity pending_for resolve_after message or_replace repeat_interval";

constexpr Form kForms[] = {
    {"prepare_failover", "ALTER SYSTEM PREPARE FOR FAILOVER TO :target", kWaits},
    {"failover", "ALTER SYSTEM FAILOVER TO :target", kWaits},
    {"failover", "ALTER SYSTEM FAILOVER", kWaits},
    {"force_failover", "ALTER SYSTEM FORCE FAILOVER TO :target", kForces},
    {"force_failover", "ALTER SYSTEM FORCE FAILOVER", kForces},
    {"schedule_switchover", "ALTER SYSTEM SCHEDULE SWITCHOVER TO :target AT :at", "dry_run"},
    {"schedule_switchover", "ALTER SYSTEM SCHEDULE SWITCHOVER AT :at", "dry_run"},
    {"cancel_switchover", "ALTER SYSTEM CANCEL SWITCHOVER", ""},
    {"add_node", "ALTER SYSTEM ADD NODE :node AT :address", "role dry_run"},
    {"remove_node", "ALTER SYSTEM REMOVE NODE :node", kWaits},
    {"reinitialize_node", "ALTER SYSTEM REINITIALIZE NODE :node", kWaits},
    {"fence_node", "ALTER SYSTEM FENCE NODE :node", "reason method force timeout dry_run"},
    {"unfence_node", "ALTER SYSTEM UNFENCE NODE :node", kWaits},
    {"drain_node", "ALTER SYSTEM DRAIN NODE :node", kWaits},
    {"undrain_node", "ALTER SYSTEM UNDRAIN NODE :node", ""},
    {"set_node_weight", "ALTER NODE :node SET WEIGHT :weight", ""},
    {"set_priority", "ALTER NODE :node SET PRIORITY :priority", ""},
    {"set_node_role", "ALTER NODE :node SET ROLE :role", kWaits},
    {"create_alert", "ALTER SYSTEM CREATE ALERT :name WHEN ?condition NOTIFY *notify",
     kAlertOptions},
    {"create_alert", "ALTER SYSTEM CREATE ALERT :name WHEN ?condition", kAlertOptions},
    {"drop_alert", "ALTER SYSTEM DROP ALERT :name", "if_exists"},
    {"grant_replication", "GRANT REPLICATION TO :grantee", ""},
    {"add_region", "ALTER SYSTEM ADD REGION :name WITH NODES (nodes", ""},
    {"create_workload_policy",
     "CREATE WORKLOAD POLICY :name FOR WORKLOAD_TYPE = :workload_type ROUTE TO NODES (nodes", ""},
    {"drop_workload_policy", "DROP WORKLOAD POLICY :name", ""},
    {"rebalance_data", "ALTER SYSTEM REBALANCE DATA FROM NODES (from_nodes TO NODE :to_node",
     "strategy"},
};

// Their values are keywords, though users quote them.
constexpr std::string_view kCaseInsensitive[] = {"method", "role", "severity", "strategy",
                                                 "workload_type"};

std::vector<std::string_view> WordsOf(std::string_view text) {
  std::vector<std::string_view> words;
  while (!text.empty()) {
    words.push_back(text.substr(0, text.find(' ')));
    text.remove_prefix(std::min(text.size(), words.back().size() + 1));
  }
  return words;
}

// The furthest token that any form reached, and what could have stood there.
struct Expectation {
  std::size_t token = 0;
  std::vector<std::string_view> alternatives;

  void Add(std::size_t at, std::string_view alternative) {
    if (at > token) {
      token = at;
      alternatives.clear();
    }
    if (at == token && std::ranges::find(alternatives, alternative) == alternatives.end()) {
      alternatives.push_back(alternative);
    }
  }
};

class FormMatcher {
 public:
  FormMatcher(std::string_view text, std::span<const Token> tokens, Expectation& expected)
      : text_(text), tokens_(tokens), expected_(expected) {}

  bool Match(const Form& form) {
    call_.function = form.function;
    return std::ranges::all_of(WordsOf(form.pattern),
                               [this](std::string_view part) { return MatchPart(part); }) &&
           MatchOptions(form) && MatchEnd();
  }

  const Call& call() const { return call_; }

 private:
  const Token& Next() const { return tokens_[next_]; }

  bool Fail(std::string_view alternative) {
    expected_.Add(next_, alternative);
    return false;
  }

  bool Accept(std::string_view spelling) {
    if (!Next().Is(spelling)) {
      return Fail(spelling);
    }
    ++next_;
    return true;
  }

  Argument& BeginArgument(std::string_view name, bool is_list) {
    return call_.arguments.emplace_back(Argument{std::string(name), {}, is_list, Next().begin});
  }

  bool MatchValue(Argument& argument) {
    if (Next().kind != TokenKind::kWord && Next().kind != TokenKind::kQuoted) {
      return Fail("a value");
    }
    const bool fold = std::ranges::count(kCaseInsensitive, argument.name) != 0;
    argument.values.push_back(fold ? AsciiLower(Next().text) : Next().text);
    ++next_;
    return true;
  }

  bool MatchList(std::string_view name) {
    Argument& argument = BeginArgument(name, true);
    while (MatchValue(argument)) {
      if (!Accept(",")) {
        return true;
      }
    }
    return false;
  }

  // The function parses it.
  bool MatchCondition(std::string_view name) {
    Argument& argument = BeginArgument(name, false);
    const std::size_t first = next_;
    while (Next().kind != TokenKind::kEnd && Next().kind != TokenKind::kInvalid &&
           !Next().Is("NOTIFY") && !Next().Is("WITH") && !Next().Is(";")) {
      ++next_;
    }
    if (next_ == first) {
      return Fail("a condition");
    }
    argument.values.emplace_back(
        text_.substr(argument.offset, tokens_[next_ - 1].end - argument.offset));
    return true;
  }

  bool MatchPart(std::string_view part) {
    const std::string_view name = part.substr(1);
    switch (part[0]) {
      case ':':
        return MatchValue(BeginArgument(name, false));
      case '(':
        return Accept("(") && MatchList(name) && Accept(")");
      case '*':
        return MatchList(name);
      case '?':
        return MatchCondition(name);
      default:
        return Accept(part);
    }
  }

  bool MatchOptions(const Form& form) {
    std::vector<std::string_view> unused = WordsOf(form.options);
    for (std::string_view separator = "WITH"; !unused.empty() && Accept(separator);
         separator = ",") {
      const auto option =
          std::ranges::find_if(unused, [this](std::string_view name) { return Accept(name); });
      if (option == unused.end() || !Accept("=") || !MatchValue(BeginArgument(*option, false))) {
        return false;
      }
      unused.erase(option);
    }
    return true;
  }

  bool MatchEnd() {
    while (Next().Is(";")) {
      ++next_;
    }
    return Next().kind == TokenKind::kEnd || Fail("the end of the statement");
  }

  std::string_view text_;
  std::span<const Token> tokens_;
  Expectation& expected_;
  std::size_t next_ = 0;
  Call call_;
};

bool BeginsWith(std::span<const Token> tokens, std::string_view keywords) {
  const std::vector<std::string_view> words = WordsOf(keywords);
  return tokens.size() >= words.size() &&
         std::equal(words.begin(), words.end(), tokens.begin(),
                    [](std::string_view word, const Token& token) { return token.Is(word); });
}

bool IsSettingStatement(std::span<const Token> tokens) {
  return BeginsWith(tokens, "SET") || BeginsWith(tokens, "RESET") ||
         BeginsWith(tokens, "ALTER SYSTEM SET") || BeginsWith(tokens, "ALTER SYSTEM RESET");
}

std::string Describe(const std::vector<std::string_view>& alternatives) {
  std::string text;
  for (std::size_t i = 0; i < alternatives.size(); ++i) {
    if (i > 0) {
      text += i + 1 == alternatives.size() ? " or " : ", ";
    }
    const std::string_view quote = alternatives[i].size() == 1 ? "\"" : "";
    text.append(quote).append(alternatives[i]).append(quote);
  }
  return text;
}

Status SyntaxError(std::string_view text, const Token& token, const Expectation& expected) {
  constexpr std::string_view kNoBreakSpace = "\xC2\xA0";
  if (token.kind == TokenKind::kInvalid) {
    return Status::Error("42601", "unterminated " + token.text);
  }
  if (token.kind == TokenKind::kWord && token.text.find(kNoBreakSpace) != std::string::npos) {
    return Status::Error("42601", "syntax error at a no-break space (U+00A0)")
        .WithHint("Replace it with an ordinary space. Text copied from a web page often has them.");
  }
  const std::string place =
      token.kind == TokenKind::kEnd
          ? "end of input"
          : "or near \"" + std::string(text.substr(token.begin, token.end - token.begin)) + "\"";
  return Status::Error("42601", "syntax error at " + place)
      .WithDetail("Expected " + Describe(expected.alternatives) + ".")
      .WithHint("system.execute() takes one administration statement. Send other SQL directly.");
}

}  // namespace

Parsed Parse(std::string_view text) {
  if (text.size() > kMaxStatementBytes) {
    return ParseError{
        Status::Error("54000", "statement is too long")
            .WithDetail("The limit is " + std::to_string(kMaxStatementBytes) + " bytes.")};
  }
  const std::vector<Token> tokens = Tokenize(text);
  if (IsSettingStatement(tokens)) {
    return SettingStatement{};
  }
  Expectation expected;
  for (const Form& form : kForms) {
    if (FormMatcher matcher(text, tokens, expected); matcher.Match(form)) {
      return matcher.call();
    }
  }
  const Token& token = tokens[expected.token];
  return ParseError{SyntaxError(text, token, expected), token.begin};
}

bool IsAdministrationStatement(std::string_view script, std::size_t offset) {
  // Tokens take more memory than their text, and this runs for every syntax error.
  constexpr std::size_t kMaxScriptBytes = 8 * kMaxStatementBytes;
  constexpr std::size_t kLookaheadBytes = 64;
  if (offset > kMaxScriptBytes) {
    return false;
  }
  const std::vector<Token> tokens = Tokenize(script.substr(0, offset + kLookaheadBytes));
  std::span<const Token> statement = tokens;
  for (std::size_t i = 0; i + 1 < tokens.size() && tokens[i].begin < offset; ++i) {
    if (tokens[i].Is(";")) {
      statement = std::span(tokens).subspan(i + 1);
    }
  }
  return (BeginsWith(statement, "ALTER SYSTEM") && !IsSettingStatement(statement)) ||
         BeginsWith(statement, "ALTER NODE") || BeginsWith(statement, "CREATE WORKLOAD") ||
         BeginsWith(statement, "DROP WORKLOAD");
}

}  // namespace pgquorum::statements
