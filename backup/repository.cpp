#include "backup/repository.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <cstdio>

#include "backup/text.h"

#include "base/pure.h"

namespace pgquorum::backup {
namespace {

constexpr std::size_t kMaxLocationBytes = 400;
constexpr std::string_view kS3Scheme = "s3://";

// It does not repeat the location, which may contain a secret by mistake.
Status BadLocation(std::string detail) {
  return Status::Error("22023", "invalid backup repository")
      .WithDetail(std::move(detail))
      .WithHint("Give an absolute path, or s3://BUCKET/PATH?region=REGION&endpoint=HOST:PORT.");
}

bool IsOneLine(std::string_view text) {
  return !text.empty() && text.front() != ' ' && text.back() != ' ' && !HasControlCharacter(text);
}

bool IsHostName(std::string_view text) {
  return !text.empty() &&
         text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-") == std::string_view::npos;
}

Status SetPath(std::string_view path, Options& options) {
  while (path.size() > 1 && path.back() == '/') {
    path.remove_suffix(1);
  }
  const std::string closed = std::string(path) + "/";
  if (path != "/" && (closed.find("//") != std::string::npos ||
                      closed.find("/../") != std::string::npos || path.back() == ' ')) {
    return BadLocation("The path has an empty part or \"..\", or ends with a blank.");
  }
  options["repo1-path"] = path;
  return Status::Ok();
}

Status SetEndpoint(std::string_view endpoint, Options& options) {
  const std::size_t colon = std::min(endpoint.find(':'), endpoint.size());
  const std::string_view port = colon == endpoint.size() ? "443" : endpoint.substr(colon + 1);
  if (!IsHostName(endpoint.substr(0, colon)) || port.empty() || port.size() > 5 ||
      port.find_first_not_of("0123456789") != std::string_view::npos) {
    return BadLocation("The endpoint is not HOST or HOST:PORT. It is always reached with TLS.");
  }
  options["repo1-s3-endpoint"] = endpoint.substr(0, colon);
  options["repo1-storage-port"] = port;
  return Status::Ok();
}

Status SetS3Parameter(std::string_view name, std::string_view value, Options& options) {
  if (name == "endpoint") {
    return SetEndpoint(value, options);
  }
  if (name == "region" && IsHostName(value)) {
    options["repo1-s3-region"] = value;
  } else if (name == "uri_style" && (value == "host" || value == "path")) {
    options["repo1-s3-uri-style"] = value;
  } else if (name == "ca_file" && value.starts_with('/')) {
    options["repo1-storage-ca-file"] = value;
  } else if (name != "storage_class" || value != "standard") {
    return BadLocation(
        "The parameters are region, endpoint, uri_style (host or path), ca_file (an absolute "
        "path) and storage_class (standard).");
  }
  return Status::Ok();
}

Status ParseS3(std::string_view url, Options& options) {
  std::string_view query = url.substr(std::min(url.find('?'), url.size()));
  url.remove_suffix(query.size());
  const std::size_t slash = std::min(url.find('/'), url.size());
  if (!IsHostName(url.substr(0, slash))) {
    return BadLocation("The bucket's name is not valid. Keys belong in the state directory.");
  }
  options = {{"repo1-type", "s3"}, {"repo1-s3-region", "us-east-1"}};
  options["repo1-s3-bucket"] = url.substr(0, slash);
  Status status = SetPath(slash == url.size() ? "/" : url.substr(slash), options);
  while (status.ok() && !query.empty()) {
    const std::string_view pair = query.substr(1, query.find('&', 1) - 1);
    query.remove_prefix(pair.size() + 1);
    const std::size_t equals = std::min(pair.find('='), pair.size());
    status = SetS3Parameter(pair.substr(0, equals), pair.substr(std::min(equals + 1, pair.size())),
                            options);
  }
  options.emplace("repo1-s3-endpoint", "s3." + options["repo1-s3-region"] + ".amazonaws.com");
  return status;
}

}  // namespace

std::string Repository::ConfigPath(const std::string& state_directory) const {
  return state_directory + "/" + kBackupDirectory + "/" + std::to_string(id) + ".conf";
}

std::string Repository::SecondConfigPath(const std::string& state_directory) const {
  return second_location.empty()
             ? ""
             : state_directory + "/" + kSecondDirectory + "/" + std::to_string(id) + ".conf";
}

std::string StanzaName(const std::string& cluster_name, uint64_t cluster_id) {
  std::array<char, 17> hex = {};
  std::snprintf(hex.data(), hex.size(), "%016llx", static_cast<unsigned long long>(cluster_id));
  return cluster_name + "-" + hex.data();
}

bool IsOwnStanza(std::string_view name) {
  const std::string_view id = name.substr(name.rfind('-') + 1);
  return id.size() == 16 && ParseUnsigned(id, 16);
}

Status CheckStanzaToAdopt(std::string_view name) {
  constexpr std::size_t kMaxStanzaBytes = 63;
  const auto is_allowed = [](unsigned char c) {
    return c < 0x80 && (std::isalnum(c) != 0 || c == '_' || c == '-' || c == '.');
  };
  if (name.empty() || name.size() > kMaxStanzaBytes || name.front() == '.' ||
      !std::ranges::all_of(name, is_allowed)) {
    return Status::Error("22023", "invalid name of a stanza")
        .WithDetail("It has 1 to 63 letters, digits, hyphens, underscores and inner dots.")
        .WithHint("pgbackrest info lists the stanzas.");
  }
  if (IsOwnStanza(name)) {
    return Status::Error("22023", "stanza \"" + std::string(name) + "\" belongs to a cluster")
        .WithHint("system.configure_backup() gives this cluster its own, in the same repository.");
  }
  return Status::Ok();
}

Result<Options> ParseLocation(std::string_view location) {
  if (location.size() > kMaxLocationBytes || !IsOneLine(location)) {
    return BadLocation("It is empty, longer than " + std::to_string(kMaxLocationBytes) +
                       " bytes, or has control characters or outer blanks.");
  }
  Options options;
  const Status status = location.starts_with(kS3Scheme)
                            ? ParseS3(location.substr(kS3Scheme.size()), options)
                        : location.starts_with('/') ? SetPath(location, options)
                                                    : BadLocation("It is not an absolute path.");
  return status.ok() ? Result<Options>(options) : status;
}

bool IsSameLocation(std::string_view one, std::string_view other) {
  const Result<Options> first = ParseLocation(one);
  const Result<Options> second = ParseLocation(other);
  return first.ok() && second.ok() && first.value() == second.value();
}

Result<std::string> FormatConfig(const Options& options) {
  std::string text = "# Written by pgquorum.\n[global]\n";
  for (const auto& [name, value] : options) {
    if (!IsOneLine(value)) {
      return Status::Error("22023", "pgBackRest cannot take this value of " + name)
          .WithDetail("It is empty, or has control characters or outer blanks.");
    }
    text.append(name).append("=").append(value).append("\n");
  }
  return text;
}

}  // namespace pgquorum::backup
