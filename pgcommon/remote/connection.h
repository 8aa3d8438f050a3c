// The libpq client of server processes. It never blocks in libpq, except to resolve a host name:
// each wait obeys a cancel, a termination and the postmaster's death.
//
// An error may jump over a Connection, so it has no destructor: its owner keeps it where a cleanup
// finds it, and calls Close().
#pragma once

#include "base/pinned_settings.h"
#include "pgcommon/pg.h"

extern "C" {
#include "lib/stringinfo.h"
#include "storage/latch.h"
}

#include <libpq-fe.h>

#include <climits>
#include <span>

namespace pgquorum::remote {

inline constexpr long kForever = LONG_MAX;

struct Login {
  // Each host of a list is tried once, with its own connect_timeout. Its `options` do not count.
  // With a restricted string, a host that asks for no password is skipped (restricted_login.h).
  const char* conninfo = "";
  pinned::Groups settings = pinned::kOwnStatements;
  const char* options = "";                // more, which outrank those
  const char* application_name = nullptr;  // null: that of `conninfo`
  const char* encoding = nullptr;          // null: this database's
  const char* setup = nullptr;             // a statement; a host where it fails is skipped
  const char* peer = "the other server";   // for error messages; a literal
  // True for a result after which the server is of no more use. The connection is then lost.
  bool (*ends_service)(const PGresult*) = nullptr;
  // For a process that CHECK_FOR_INTERRUPTS() does not end. Runs ten times a second.
  void (*handle_interrupts)() = nullptr;
};

class Connection {
 public:
  enum class State : uint8_t {
    kClosed,      // also after a loss
    kConnecting,  // seen only after an interrupt
    kIdle,
    kBusy,       // a request is under way
    kStreaming,  // its result so far is one row of several, or the beginning of a COPY
  };

  // ---- These raise only for an interrupt, so they also serve after a commit and in an abort. ----

  // On failure it appends the reasons, and keeps result().
  bool TryOpen(const Login& login, StringInfo failures);
  // Keeps result().
  void Disconnect();
  void Close();

  // A request in another state than kIdle loses the connection.
  void Send(const char* sql);
  void Send(const char* sql, std::span<const char* const> parameters, bool binary_result = false);
  // The parameter and the result are binary.
  void SendPrepared(const char* name, const StringInfoData& parameter);
  // False while it is kBusy.
  bool Await(long timeout_ms);
  // Disconnects from a silent server. Returns succeeded().
  bool Finish(long timeout_ms);
  bool Run(const char* sql, long timeout_ms);
  // Gives the request `grace_ms` to end by itself, cancels it, and waits for its end. Disconnects
  // if that fails.
  void Cancel(long grace_ms, long timeout_ms);

  // Right after Send(): NextRow() then gets the rows one by one. It is false after the last.
  void ReadRowByRow();
  bool NextRow();

  // In a COPY. Returns libpq's length: 0 if no message has come, and below 0 at its end, which
  // loses the connection.
  int GetCopyData(char** message);
  bool PutCopyData(const StringInfoData& message);
  // Waits for input or the latch, a second at most, and reads what has come. With 0 it only reads.
  // False if the connection is lost.
  bool AwaitInput(long timeout_ms);

  State state() const { return state_; }
  bool is_open() const { return state_ != State::kClosed; }
  bool succeeded() const;
  bool used_password() const { return PQconnectionUsedPassword(connection_) != 0; }
  PGTransactionStatusType transaction_status() const { return PQtransactionStatus(connection_); }
  // Of those that the server reports, or null.
  const char* Parameter(const char* name) const { return PQparameterStatus(connection_, name); }
  // The last one of the request, or why the connection was lost. Valid until the next request.
  const PGresult* result() const { return result_; }
  // PQclear() it.
  PGresult* TakeResult();
  // Its first value in the caller's memory; null for SQL null and for no row.
  char* FirstValue() const;

  // ---- These raise 08006, or the server's error with its SQLSTATE, detail and hint. -------------

  void Open(const Login& login);
  // Returns when the server has the whole statement.
  void Start(const char* sql);
  // Waits for the request under way.
  void Expect(ExecStatusType wanted);
  char* ExpectText();
  void Execute(const char* sql, ExecStatusType wanted = PGRES_COMMAND_OK);
  char* AskForText(const char* sql);

 private:
  bool Connect(const Login& login, const char* host, long timeout_ms);
  bool SetUp(const Login& login, long timeout_ms);
  void Sent(int accepted);
  void Collect();
  bool Wait(uint32 events, long timeout_ms);
  void ForgetSocket();
  void Lose();
  [[noreturn]] void Raise() const;

  State state_ = State::kClosed;
  PGconn* connection_ = nullptr;  // null exactly in kClosed
  PGresult* result_ = nullptr;
  WaitEventSet* waits_ = nullptr;  // kept, because making one takes five system calls
  const char* peer_ = Login().peer;
  bool (*ends_service_)(const PGresult*) = nullptr;
  void (*handle_interrupts_)() = nullptr;
};

// Of an error result, which may be null. One of libpq's own has ERRCODE_CONNECTION_FAILURE.
int ErrorCode(const PGresult* result);
const char* ErrorMessage(const PGresult* result);

}  // namespace pgquorum::remote
