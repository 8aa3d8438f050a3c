// Requests from backends to the consensus worker; the slots' life is in shared_state.h.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/dsm.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include <span>
#include <utility>

#include "pgcommon/async_rows.h"
#include "pgcommon/commit_notes.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"
#include "pgcommon/raise.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

namespace pgquorum::shmem {

namespace {

using shared::RequestSlot;
using shared::SlotState;

bool Move(RequestSlot* slot, SlotState from, SlotState to) {
  auto expected = static_cast<uint32_t>(from);
  return slot->state.compare_exchange_strong(expected, static_cast<uint32_t>(to),
                                             std::memory_order_acq_rel);
}

SlotState StateOf(const RequestSlot* slot) {
  return static_cast<SlotState>(slot->state.load(std::memory_order_acquire));
}

void WakeProcess(int32_t procno) {
  if (procno >= 0 && static_cast<uint32_t>(procno) < compat::ProcessSlots()) {
    SetLatch(&ProcGlobal->allProcs[procno].procLatch);
  }
}

RequestSlot* Claim(shared::Root* root, shared::Verb verb) {
  const std::size_t usable =
      verb == shared::Verb::kView ? shared::kViewSlots : shared::kRequestSlots;
  for (RequestSlot& slot : std::span(root->requests.slots).last(usable)) {
    if (Move(&slot, SlotState::kFree, SlotState::kClaimed)) {
      return &slot;
    }
  }
  return nullptr;
}

void Submit(shared::Root* root, RequestSlot* slot, const shared::RequestArguments& arguments) {
  slot->arguments = arguments;
  slot->answer = {};
  slot->backend_procno.store(compat::MyProcNumber());
  slot->id.store(root->requests.next_id.fetch_add(1) + 1);
  slot->state.store(static_cast<uint32_t>(SlotState::kSubmitted), std::memory_order_release);
  WakeProcess(root->worker.procno.load());
}

// The backend stops waiting. Whoever holds the slot in the end frees it.
void GiveBack(RequestSlot* slot) {
  if (Move(slot, SlotState::kSubmitted, SlotState::kFree) ||
      Move(slot, SlotState::kTaken, SlotState::kAbandoned)) {
    return;
  }
  Move(slot, SlotState::kAnswered, SlotState::kFree);
}

enum class Wait { kAnswered, kTimeout, kWorkerGone };

// A session on the old primary cannot outlive the restart that a forced failover ends in, and that
// comes too fast for last words.
void SayWhatIsToCome(const shared::RequestArguments& arguments) {
  if (arguments.verb != shared::Verb::kForceFailover || RecoveryInProgress()) {
    return;
  }
  ereport(NOTICE,
          (errmsg("this session ends with the failover: its server restarts and becomes a standby"),
           errhint("SELECT * FROM system.failover_history LIMIT 1, on any node, shows the outcome. "
                   "Called on another node, the function returns it.")));
}

// No C++ object with a destructor may be alive here: CHECK_FOR_INTERRUPTS raises.
Wait WaitForAnswer(shared::Root* root, RequestSlot* slot, int32_t worker_pid, uint32_t timeout_ms) {
  TimestampTz deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout_ms);
  for (;;) {
    if (StateOf(slot) == SlotState::kAnswered) {
      return Wait::kAnswered;
    }
    if (root->worker.pid.load() != worker_pid) {
      return Wait::kWorkerGone;
    }
    long left = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), deadline);
    if (left <= 0) {
      return Wait::kTimeout;
    }
    // The worker's end does not wake us: look at least once a second.
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, Min(left, 1000L),
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

// Waits and copies the answer; the slot is given back whatever happens.
Wait WaitAndRelease(shared::Root* root, RequestSlot* slot, int32_t worker_pid, uint32_t timeout_ms,
                    shared::RequestAnswer* answer) {
  Wait outcome = Wait::kTimeout;
  pg::Finally(
      [&] {
        outcome = WaitForAnswer(root, slot, worker_pid, timeout_ms);
        if (outcome == Wait::kAnswered) {
          *answer = slot->answer;
        }
      },
      [&] { GiveBack(slot); });
  return outcome;
}

void SetError(pg::ErrorText* error, const char* sqlstate, const char* message,
              const char* detail = "", const char* hint = "") {
  strlcpy(error->sqlstate, sqlstate, sizeof(error->sqlstate));
  strlcpy(error->message, message, sizeof(error->message));
  strlcpy(error->detail, detail, sizeof(error->detail));
  strlcpy(error->hint, hint, sizeof(error->hint));
}

constexpr char kMayStillHappen[] = "The request may still take effect.";

// The slot of a submitted request, or null with the error.
RequestSlot* Start(shared::Root* root, const shared::RequestArguments& arguments,
                   pg::ErrorText* error) {
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone) {
    SetError(error, sqlstate::kObjectNotInPrerequisiteState,
             "this server is not a member of a cluster", "",
             "Create a cluster with \"pgquorum node init\" or join one with \"pgquorum cluster "
             "join\".");
    return nullptr;
  }
  if (root->boot.mode == shared::Mode::kClosed) {
    SetError(error, sqlstate::kObjectNotInPrerequisiteState, "this node is closed",
             root->boot.closed_reason.data);
    return nullptr;
  }
  if (root->worker.pid.load() == 0) {
    SetError(error, sqlstate::kConsensusUnavailable, "the consensus worker is not running", "",
             "It is restarted by itself; the server log says why it stopped.");
    return nullptr;
  }
  RequestSlot* slot = Claim(root, arguments.verb);
  if (slot == nullptr) {
    SetError(error, sqlstate::kConfigurationLimitExceeded, "too many cluster requests are waiting");
    return nullptr;
  }
  Submit(root, slot, arguments);
  return slot;
}

// The successful answer, valid until the next call, or null with the error.
const shared::RequestAnswer* Exchange(const shared::RequestArguments& arguments,
                                      pg::ErrorText* error) {
  shared::Root* root = Attach();
  int32_t worker_pid = root == nullptr ? 0 : root->worker.pid.load();
  RequestSlot* slot = Start(root, arguments, error);
  if (slot == nullptr) {
    return nullptr;
  }
  SayWhatIsToCome(arguments);
  static shared::RequestAnswer answer;  // too large for the stack
  switch (WaitAndRelease(root, slot, worker_pid, arguments.timeout_ms, &answer)) {
    case Wait::kAnswered:
      break;
    case Wait::kTimeout:
      SetError(error, sqlstate::kTransactionResolutionUnknown, "no answer from the cluster in time",
               kMayStillHappen);
      return nullptr;
    case Wait::kWorkerGone:
      SetError(error, sqlstate::kTransactionResolutionUnknown,
               "the consensus worker stopped while it handled the request", kMayStillHappen);
      return nullptr;
  }
  if (strncmp(answer.sqlstate, "00000", 5) != 0) {
    SetError(error, answer.sqlstate, answer.message.data, answer.detail.data, answer.hint.data);
    return nullptr;
  }
  return &answer;
}

constexpr std::size_t kInlineRowBytes = sizeof(shared::RequestAnswer::text);
constexpr std::size_t kMaxRowBytes = std::size_t{64} << 20;
constexpr long kRetryMs = 10;

bool IsTransient(const pg::ErrorText& error) {
  const std::string_view state = error.sqlstate;
  return state == sqlstate::kConsensusUnavailable ||
         state == sqlstate::kConfigurationLimitExceeded ||
         state == sqlstate::kTransactionResolutionUnknown;
}

// Repeats a read-only request until it succeeds. Raises other errors, and at the deadline.
const shared::RequestAnswer& ExchangeUntil(shared::RequestArguments& arguments,
                                           TimestampTz deadline) {
  pg::ErrorText error = {};
  while (const long left_ms = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), deadline)) {
    arguments.timeout_ms = static_cast<uint32_t>(left_ms);
    if (const shared::RequestAnswer* answer = Exchange(arguments, &error)) {
      return *answer;
    }
    if (!IsTransient(error)) {
      pg::Raise(error);
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kRetryMs,
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
  SetError(&error, sqlstate::kConsensusUnavailable, "timed out waiting for the consensus worker",
           "The consensus worker of this node provides the rows of this view.",
           "Query another node. system.node_status and the server log show the worker's state.");
  pg::Raise(error);
}

// A segment that is gone belonged to a backend that no longer waits.
Status CopyToSegment(dsm_handle handle, std::string_view bytes) {
  return pg::Try([&] {
    if (dsm_segment* segment = dsm_attach(handle)) {
      std::memcpy(dsm_segment_address(segment), bytes.data(), bytes.size());
      dsm_detach(segment);
    }
  });
}

void Deliver(RequestSlot* slot) {
  int32_t procno = slot->backend_procno.load();
  if (Move(slot, SlotState::kTaken, SlotState::kAnswered)) {
    WakeProcess(procno);
  } else {
    Move(slot, SlotState::kAbandoned, SlotState::kFree);
  }
}

}  // namespace

bool Call(const shared::RequestArguments& arguments, char* text, std::size_t size,
          pg::ErrorText* error) {
  pg::BeforeEscape();
  const shared::RequestAnswer* answer = Exchange(arguments, error);
  if (answer != nullptr) {
    strlcpy(text, answer->text.data, size);
  }
  return answer != nullptr;
}

// The backend owns the segment, so an error or its exit frees it.
std::string_view FetchRows(shared::RequestArguments arguments) {
  const TimestampTz deadline =
      TimestampTzPlusMilliseconds(GetCurrentTimestamp(), arguments.timeout_ms);
  dsm_segment* segment = nullptr;
  for (;;) {
    const shared::RequestAnswer& answer = ExchangeUntil(arguments, deadline);
    const auto size = static_cast<std::size_t>(answer.number);
    void* rows = nullptr;
    if (size <= kInlineRowBytes) {
      rows = std::memcpy(palloc(size), answer.text.data, size);
    } else if (size <= arguments.segment_size) {
      rows = std::memcpy(palloc(size), dsm_segment_address(segment), size);
    }
    if (segment != nullptr) {
      dsm_detach(segment);
    }
    if (rows != nullptr) {
      return {static_cast<const char*>(rows), size};
    }
    arguments.segment_size = size + size / 4;  // the view may grow in the meantime
    segment = dsm_create(arguments.segment_size, 0);
    arguments.segment = dsm_segment_handle(segment);
  }
}

AsyncRows::~AsyncRows() {
  if (slot_ != nullptr) {
    GiveBack(slot_);
  }
  if (segment_ != nullptr) {
    dsm_detach(segment_);
  }
}

bool AsyncRows::Start() {
  slot_ = Claim(Attach(), shared::Verb::kView);
  if (slot_ != nullptr) {
    Send();
  }
  return slot_ != nullptr;
}

void AsyncRows::Send() {
  shared::RequestArguments arguments = {};
  arguments.verb = shared::Verb::kView;
  arguments.function.Set(view_);
  arguments.segment = segment_ == nullptr ? 0 : dsm_segment_handle(segment_);
  arguments.segment_size = segment_size_;
  Submit(Attach(), slot_, arguments);
}

Status AsyncRows::GrowSegment(std::size_t size) {
  segment_size_ = 0;
  return pg::Try([&] {
    if (segment_ != nullptr) {
      dsm_detach(std::exchange(segment_, nullptr));
    }
    segment_ = dsm_create(size, 0);
    dsm_pin_mapping(segment_);
    segment_size_ = size;
  });
}

std::optional<Result<std::string>> AsyncRows::Poll() {
  if (StateOf(slot_) != SlotState::kAnswered) {
    return std::nullopt;
  }
  const shared::RequestAnswer& answer = slot_->answer;
  const auto size = static_cast<std::size_t>(answer.number);
  Status status;
  std::string rows;
  if (strncmp(answer.sqlstate, "00000", 5) != 0) {
    status = Status::Error({answer.sqlstate, 5}, answer.message.data);
  } else if (size <= kInlineRowBytes) {
    rows.assign(answer.text.data, size);
  } else if (size <= segment_size_) {
    rows.assign(static_cast<const char*>(dsm_segment_address(segment_)), size);
  } else if (status = GrowSegment(size + size / 4); status.ok()) {
    Send();
    return std::nullopt;
  }
  GiveBack(std::exchange(slot_, nullptr));
  return status.ok() ? Result<std::string>(std::move(rows)) : std::move(status);
}

void ForgetPredecessorsRequests() {
  for (RequestSlot& slot : Attach()->requests.slots) {
    Move(&slot, SlotState::kAbandoned, SlotState::kFree);
    if (StateOf(&slot) == SlotState::kTaken) {
      Answer(&slot, Status::Error(sqlstate::kTransactionResolutionUnknown,
                                  "the consensus worker stopped while it handled the request")
                        .WithDetail("The request may still take effect."));
    }
  }
}

RequestSlot* TakeRequest() {
  RequestSlot* oldest = nullptr;
  for (RequestSlot& slot : Attach()->requests.slots) {
    if (StateOf(&slot) == SlotState::kSubmitted &&
        (oldest == nullptr || slot.id.load() < oldest->id.load())) {
      oldest = &slot;
    }
  }
  // A backend may take its request back just now; the next turn finds the others.
  return oldest != nullptr && Move(oldest, SlotState::kSubmitted, SlotState::kTaken) ? oldest
                                                                                     : nullptr;
}

void Answer(RequestSlot* slot, const Status& status, std::string_view text, int64_t number) {
  slot->answer = {};
  std::memcpy(slot->answer.sqlstate, status.ok() ? "00000" : status.sqlstate().c_str(), 5);
  slot->answer.message.Set(status.message());
  slot->answer.detail.Set(status.detail());
  slot->answer.hint.Set(status.hint());
  slot->answer.text.Set(text);
  slot->answer.number = number;
  Deliver(slot);
}

void AnswerRows(RequestSlot* slot, std::string_view rows) {
  if (rows.size() > kMaxRowBytes) {
    return Answer(slot, Status::Error("54000", "the rows of the view exceed " +
                                                   std::to_string(kMaxRowBytes >> 20) + " MB"));
  }
  slot->answer = {};
  if (rows.size() <= kInlineRowBytes) {
    rows.copy(slot->answer.text.data, rows.size());
  } else if (rows.size() <= slot->arguments.segment_size) {
    if (const Status copied = CopyToSegment(slot->arguments.segment, rows); !copied.ok()) {
      return Answer(slot, copied);
    }
  }
  std::memcpy(slot->answer.sqlstate, "00000", 5);
  slot->answer.number = static_cast<int64_t>(rows.size());
  Deliver(slot);
}

bool IsAbandoned(const RequestSlot* slot) {
  return StateOf(slot) == SlotState::kAbandoned;
}

}  // namespace pgquorum::shmem
