#include "pgcommon/remote/restricted_login.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <climits>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <utility>

extern "C" {
#include "miscadmin.h"
}

#include "pgcommon/remote/conninfo.h"

namespace pgquorum::remote {
namespace {

// No file can have this name, and libpq goes on without one. As a passfile, it marks the string.
constexpr char kNoFile[] = "/dev/null/restricted";

// These values outrank libpq's default files, the environment and a service that it names.
constexpr auto kPinnedOptions = std::to_array<std::pair<const char*, const char*>>(
    {{"passfile", kNoFile}, {"sslcert", kNoFile}, {"gssencmode", "disable"}});

// An option that is not listed, as one of a later libpq, is refused.
constexpr auto kHarmlessOptions = std::to_array<std::string_view>({"application_name",
                                                                   "channel_binding",
                                                                   "client_encoding",
                                                                   "connect_timeout",
                                                                   "dbname",
                                                                   "fallback_application_name",
                                                                   "host",
                                                                   "hostaddr",
                                                                   "keepalives",
                                                                   "keepalives_count",
                                                                   "keepalives_idle",
                                                                   "keepalives_interval",
                                                                   "load_balance_hosts",
                                                                   "max_protocol_version",
                                                                   "min_protocol_version",
                                                                   "options",
                                                                   "password",
                                                                   "port",
                                                                   "require_auth",
                                                                   "requirepeer",
                                                                   "ssl_max_protocol_version",
                                                                   "ssl_min_protocol_version",
                                                                   "sslcompression",
                                                                   "sslmode",
                                                                   "sslnegotiation",
                                                                   "sslsni",
                                                                   "target_session_attrs",
                                                                   "tcp_user_timeout",
                                                                   "user"});

// They only verify the other server.
constexpr auto kVerifyingFiles =
    std::to_array<std::string_view>({"sslcrl", "sslcrldir", "sslrootcert"});

bool OthersMay(const char* path, mode_t access) {
  struct stat file = {};
  return stat(path, &file) == 0 && (file.st_mode & access) == access &&
         (S_ISREG(file.st_mode) || S_ISDIR(file.st_mode));
}

// Whether every account of this machine may read it.
bool IsPublicFile(const char* path) {
  std::array<char, PATH_MAX> real = {};
  if (!is_absolute_path(path) || realpath(path, real.data()) == nullptr ||
      !OthersMay(real.data(), S_IROTH)) {
    return false;
  }
  for (char* end = strrchr(real.data(), '/'); end != real.data(); end = strrchr(real.data(), '/')) {
    *end = '\0';
    if (!OthersMay(real.data(), S_IXOTH)) {
      return false;
    }
  }
  return true;
}

const char* RelianceOfOption(std::string_view keyword, const char* value) {
  const auto is_pinned = [&](const auto& pinned) {
    return keyword == pinned.first && strcmp(value, pinned.second) == 0;
  };
  if (std::ranges::count(kHarmlessOptions, keyword) != 0 ||
      std::ranges::any_of(kPinnedOptions, is_pinned) ||
      (keyword == "sslrootcert" && strcmp(value, "system") == 0)) {
    return nullptr;
  }
  const int length = static_cast<int>(keyword.size());
  if (std::ranges::count(kVerifyingFiles, keyword) == 0) {
    return psprintf("has the option %.*s", length, keyword.data());
  }
  return IsPublicFile(value)
             ? nullptr
             : psprintf("has an %.*s that not every account may read", length, keyword.data());
}

// An index expression that autovacuum runs has a superuser outside it too.
bool CallerIsSuperuser() {
  return superuser_arg(GetOuterUserId()) && !InSecurityRestrictedOperation();
}

}  // namespace

const char* RelianceOnServer(const char* conninfo) {
  List* options = ParseConninfo(conninfo);
  for (int i = 0; i < list_length(options); ++i) {
    const DefElem* option = list_nth_node(DefElem, options, i);
    if (const char* reliance = RelianceOfOption(option->defname, strVal(option->arg))) {
      return reliance;
    }
  }
  const char* password = ConninfoValue(options, "password");
  return password == nullptr || *password == '\0' ? "has no password" : nullptr;
}

bool IsRestricted(const char* conninfo) {
  const char* passfile = ConninfoValue(ParseConninfo(conninfo), "passfile");
  return passfile != nullptr && strcmp(passfile, kNoFile) == 0;
}

const char* ConninfoOfCaller(const char* conninfo) {
  if (CallerIsSuperuser()) {
    return conninfo;
  }
  if (!IsValidConninfo(conninfo)) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("invalid connection string"),
                    errhint("The form is host=a port=5432 dbname=shop user=u password=secret.")));
  }
  if (const char* reliance = RelianceOnServer(conninfo)) {
    // The statement may hold a password.
    ereport(ERROR,
            (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
             errmsg("only a superuser may give a connection string that %s", reliance),
             errdetail("It could log in with the identity or the files of this server."),
             errhint("Give a password that the other server asks for, and no service, passfile or "
                     "client certificate."),
             errhidestmt(true)));
  }
  const char* restricted = FormatConninfo(ParseConninfo(conninfo));
  for (const auto& [keyword, value] : kPinnedOptions) {
    restricted = psprintf("%s %s", restricted, ConninfoOption(keyword, value));
  }
  return FormatConninfo(ParseConninfo(restricted));  // each option once
}

}  // namespace pgquorum::remote
