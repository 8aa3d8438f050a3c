// A recursive-descent parser for the grammar in condition.h.
#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "base/text.h"
#include "monitoring/alerts/condition.h"
#include "monitoring/alerts/text.h"

#include "base/pure.h"

namespace pgquorum::alerts {

// After the first error every token is kEnd, so all loops and recursions finish by themselves.
class ConditionParser {
 public:
  explicit ConditionParser(std::string_view input) : input_(input) {}

  Result<Condition> Parse() {
    Advance();
    Disjunction(0);
    if (Is(";")) {
      Advance();
    }
    if (kind_ != Token::kEnd) {
      Expected("AND, OR or the end of the condition");
    }
    if (!error_.ok()) {
      return error_;
    }
    return std::move(condition_);
  }

 private:
  enum class Token : uint8_t { kEnd, kWord, kNumber, kString, kSymbol };
  using Operator = Condition::Operator;

  void Fail(const char* sqlstate, std::string message, std::string hint) {
    if (error_.ok()) {
      const auto characters = std::count_if(input_.begin(), input_.begin() + start_, [](char c) {
        return (static_cast<unsigned char>(c) & 0xC0) != 0x80;
      });
      error_ = Status::Error(sqlstate, std::move(message))
                   .WithDetail("The error is at character " + std::to_string(characters + 1) +
                               " of the condition.")
                   .WithHint(std::move(hint));
    }
    kind_ = Token::kEnd;
    start_ = end_ = input_.size();
  }

  void Expected(const std::string& what) {
    const std::string where =
        kind_ == Token::kEnd ? "at its end" : "at or near \"" + Printable(Spelling(), 40) + "\"";
    Fail("42601", "syntax error in alert condition " + where, "Expected " + what + ".");
  }

  std::string_view Spelling() const { return input_.substr(start_, end_ - start_); }
  bool At(std::string_view text) const { return input_.substr(end_).starts_with(text); }

  void SkipWhile(bool (*matches)(char)) {
    while (end_ < input_.size() && matches(input_[end_])) {
      ++end_;
    }
  }

  // Comments nest, as in PostgreSQL.
  void SkipBlockComment() {
    int depth = 0;
    do {
      if (end_ == input_.size()) {
        return Fail("42601", "unterminated comment in alert condition", "");
      }
      const int change = static_cast<int>(At("/*")) - static_cast<int>(At("*/"));
      depth += change;
      end_ += change == 0 ? 1 : 2;
    } while (depth > 0);
  }

  void SkipSpace() {
    while (true) {
      SkipWhile([](char c) { return c == ' ' || (c >= '\t' && c <= '\r'); });
      start_ = end_;
      if (At("--")) {
        SkipWhile([](char c) { return c != '\n' && c != '\r'; });
      } else if (At("/*")) {
        SkipBlockComment();
      } else {
        return;
      }
    }
  }

  void Advance() {
    SkipSpace();
    if (end_ == input_.size()) {
      kind_ = Token::kEnd;
      return;
    }
    const char first = input_[end_++];
    if (first == '\'') {
      kind_ = Token::kString;
      SkipWhile([](char c) { return c != '\''; });
      if (end_++ == input_.size()) {
        Fail("42601", "unterminated string in alert condition", "");
      }
    } else if (IsLetter(first) || IsDigit(first) || first == '-' || first == '.') {
      kind_ = IsLetter(first) ? Token::kWord : Token::kNumber;
      SkipWhile([](char c) { return IsLetter(c) || IsDigit(c) || c == '_' || c == '.'; });
    } else {
      kind_ = Token::kSymbol;
      if (first == '<' || first == '>' || first == '!' || first == '=') {
        SkipWhile([](char c) { return c == '=' || c == '>'; });
      }
    }
  }

  bool Is(std::string_view token) const { return AsciiLower(Spelling()) == AsciiLower(token); }

  // Adds `canonical` to the condition's text in place of the current token.
  void Consume(std::string_view canonical) {
    std::string& text = condition_.text_;
    text.append(text.empty() || text.back() == '(' || canonical == ")" ? "" : " ");
    if (text.append(canonical).size() > Condition::kMaxTextBytes) {
      return Fail("54000", "alert condition is too long",
                  "Without comments a condition has at most " +
                      std::to_string(Condition::kMaxTextBytes) + " bytes. Use several rules.");
    }
    Advance();
  }

  bool Accept(std::string_view token) {
    const bool found = Is(token);
    if (found) {
      Consume(token);
    }
    return found;
  }

  void Disjunction(int depth) {
    Conjunction(depth);
    while (Accept("OR")) {
      Conjunction(depth);
      condition_.postfix_.push_back({Operator::kOr});
    }
  }

  void Conjunction(int depth) {
    Factor(depth);
    while (Accept("AND")) {
      Factor(depth);
      condition_.postfix_.push_back({Operator::kAnd});
    }
  }

  void Factor(int depth) {
    if ((Is("NOT") || Is("(")) && depth == Condition::kMaxDepth) {
      return Fail("54001", "alert condition is nested too deeply",
                  "Parentheses and NOT nest up to " + std::to_string(depth) + " levels.");
    }
    if (Accept("NOT")) {
      Factor(depth + 1);
      condition_.postfix_.push_back({Operator::kNot});
    } else if (Accept("(")) {
      Disjunction(depth + 1);
      if (!Accept(")")) {
        Expected("\")\"");
      }
    } else if (const Subject* subject = ReadSubject()) {
      ReadTest(*subject);
    }
  }

  const Subject* ReadSubject() {
    if (kind_ != Token::kWord) {
      Expected("a subject, such as node.status");
      return nullptr;
    }
    const Subject* subject = FindSubject(AsciiLower(Spelling()));
    if (subject == nullptr) {
      Fail("42703", "unknown alert subject \"" + Printable(Spelling(), 64) + "\"",
           "system.alert_subjects lists the subjects.");
      return nullptr;
    }
    if (subject->scope != Scope::kCluster) {
      if (condition_.scope_ != Scope::kCluster && condition_.scope_ != subject->scope) {
        Fail("42804", "alert condition mixes subjects of nodes and of failovers",
             "Use one rule for each.");
        return nullptr;
      }
      condition_.scope_ = subject->scope;
    }
    Consume(subject->name);
    return subject;
  }

  void ReadTest(const Subject& subject) {
    static constexpr std::array<std::pair<std::string_view, Operator>, 7> kComparisons = {
        {{"=", Operator::kEq},
         {"<>", Operator::kNe},
         {"!=", Operator::kNe},
         {"<", Operator::kLt},
         {"<=", Operator::kLe},
         {">", Operator::kGt},
         {">=", Operator::kGe}}};
    if (Accept("IS")) {
      return ReadNullTest(subject);
    }
    for (const auto& [symbol, kind] : kComparisons) {
      if (!Is(symbol)) {
        continue;
      }
      if (subject.type != Type::kNumber && kind != Operator::kEq && kind != Operator::kNe) {
        return Fail("42804", std::string(subject.name) + " is not a number", "Use = or <>.");
      }
      Consume(kind == Operator::kNe ? "<>" : symbol);
      Value literal = ReadLiteral(subject);
      Consume(ToString(literal));
      return condition_.postfix_.push_back({kind, &subject, std::move(literal)});
    }
    if (subject.type != Type::kBoolean) {
      return Expected("=, <>, <, <=, >, >= or IS");
    }
    condition_.postfix_.push_back({Operator::kEq, &subject, true});
  }

  void ReadNullTest(const Subject& subject) {
    // In place: g++ 12 takes the move of an empty literal for a read of an uninitialised string.
    Condition::Operation& test = condition_.postfix_.emplace_back();
    test.kind = Operator::kIsNull;
    test.subject = &subject;
    if (Accept("NOT")) {
      condition_.postfix_.push_back({Operator::kNot});
    }
    if (!Accept("NULL")) {
      Expected("NULL");
    }
  }

  Value ReadLiteral(const Subject& subject) {
    if (subject.type == Type::kBoolean && (Is("true") || Is("false"))) {
      return Is("true");
    }
    if (subject.type == Type::kNumber && kind_ == Token::kNumber) {
      return ReadNumber();
    }
    if (subject.type == Type::kText && kind_ == Token::kString) {
      return ReadString(subject);
    }
    const char* wanted = std::array{"true or false", "a number", "a string in single quotes"}.at(
        static_cast<std::size_t>(subject.type));
    if (kind_ == Token::kEnd || kind_ == Token::kSymbol) {
      Expected(wanted);
    } else {
      Fail("42804",
           std::string(subject.name) + " cannot be compared with " + Printable(Spelling(), 40),
           std::string("Compare it with ") + wanted + ".");
    }
    return {};
  }

  Value ReadNumber() {
    const std::string_view digits = Spelling();
    double number = 0;
    const char* last = digits.data() + digits.size();
    const auto [end, error] =
        std::from_chars(digits.data(), last, number, std::chars_format::fixed);
    if (error != std::errc() || end != last ||
        std::any_of(digits.begin(), digits.end(), IsLetter)) {
      Expected("a decimal number without a unit");
    }
    return number;
  }

  // A value that the subject never has is refused: the rule would stay silent for ever.
  Value ReadString(const Subject& subject) {
    const std::string text = AsciiLower(Spelling().substr(1, Spelling().size() - 2));
    const std::string choices(subject.choices);
    const bool listed = (", " + choices + ",").find(", " + text + ",") != std::string::npos;
    if (!IsWord(text, "_-") || (!choices.empty() && !listed)) {
      Fail("22023", std::string(subject.name) + " is never " + Printable(Spelling(), 40),
           choices.empty() ? "A name consists of letters, digits, \"_\" and \"-\"."
                           : "Its values are: " + choices + ".");
    }
    return text;
  }

  std::string_view input_;
  Token kind_ = Token::kEnd;
  std::size_t start_ = 0;  // of the current token
  std::size_t end_ = 0;
  Condition condition_;
  Status error_;
};

Result<Condition> Condition::Parse(std::string_view input) {
  if (input.size() > kMaxInputBytes) {
    return Status::Error("54000", "alert condition is too long")
        .WithDetail("A condition has at most " + std::to_string(kMaxInputBytes) +
                    " bytes, comments included.");
  }
  return ConditionParser(input).Parse();
}

}  // namespace pgquorum::alerts
