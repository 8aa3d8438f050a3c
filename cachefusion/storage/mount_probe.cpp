#include "cachefusion/storage/mount_probe.h"

#include "base/bytes.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

// The first holds the member's boot. Of two joiners that share one, the earlier has to ask again.
constexpr uint32_t kMailboxSectors = 16;
// Three tests of each side, since a cached look-up may expire during one.
constexpr uint32_t kLastTurn = 7;

}  // namespace

// The joiner writes the odd ones.
struct MountProbe::Turn {
  uint64_t nonce = 0;
  uint32_t number = 0;
  ProbeResult result = ProbeResult::kPending;

  // Nobody's, if the sector is empty or is just being written.
  static Turn In(std::string_view mailbox, uint32_t sector) {
    const Result<std::string> payload =
        DecodeSector(SectorKind::kMountProbe, mailbox.substr(sector * kSectorBytes, kSectorBytes));
    if (!payload.ok()) {
      return {};
    }
    ByteReader in(payload.value());
    const Turn turn = {in.U64(), in.U32(), static_cast<ProbeResult>(in.U8())};
    return in.Finished() && turn.result < ProbeResult::kNotOffered ? turn : Turn();
  }
};

std::string MountProbe::MarkPath(uint64_t nonce, uint32_t number) const {
  return JoinPath(directory_,
                  MailboxName() + "-" + std::to_string(nonce) + "-" + std::to_string(number));
}

Result<std::string> MountProbe::ReadMailbox(OpenMode mode) {
  const Result<std::unique_ptr<File>> file = fs_.Open(JoinPath(directory_, MailboxName()), mode);
  std::string bytes(kMailboxSectors * kSectorBytes, '\0');
  const Status read =
      file.ok() ? file.value()->Read(0, bytes.data(), bytes.size()).status() : file.status();
  return read.ok() ? Result<std::string>(std::move(bytes)) : read;
}

Status MountProbe::Write(uint32_t sector, const Turn& turn) {
  ByteWriter out;
  out.U64(turn.nonce);
  out.U32(turn.number);
  out.U8(static_cast<uint8_t>(turn.result));
  const Result<std::unique_ptr<File>> file =
      fs_.Open(JoinPath(directory_, MailboxName()), OpenMode::kSharedWrite);
  return file.ok() ? file.value()->WriteDurably(sector * kSectorBytes,
                                                EncodeSector(SectorKind::kMountProbe, out.data()))
                   : file.status();
}

Result<bool> MountProbe::Finds(uint64_t nonce, uint32_t number) {
  const Status opened = fs_.Open(MarkPath(nonce, number), OpenMode::kRead).status();
  return opened.ok() || opened.sqlstate() == kErrFileMissing ? Result<bool>(opened.ok()) : opened;
}

// `turn` is the other side's last. The first has no file, for nobody has looked for one.
Status MountProbe::TakeTurn(uint32_t sector, Turn turn, ProbeResult if_missing) {
  if (turn.number > 1) {
    const Result<bool> found = Finds(turn.nonce, turn.number);
    if (!found.ok()) {
      return found.status();
    }
    (void)fs_.Remove(MarkPath(turn.nonce, turn.number));  // or Offer() does
    if (!found.value() || turn.number >= kLastTurn) {
      turn.result = found.value() ? ProbeResult::kCoherent : if_missing;
      return Write(sector, turn);
    }
  }
  Status status = ++turn.number == 1
                      ? Status::Ok()
                      : fs_.Open(MarkPath(turn.nonce, turn.number), OpenMode::kCreate).status();
  // Last, because a change of the directory makes some file systems forget its look-ups.
  status = status.ok() ? Finds(turn.nonce, turn.number + 1).status() : status;
  return status.ok() ? Write(sector, turn) : status;
}

Status MountProbe::Offer() {
  const Result<std::vector<std::string>> names = fs_.List(directory_);
  if (!names.ok()) {
    return names.status();
  }
  for (const std::string& name : names.value()) {
    if (name.starts_with(MailboxName() + "-")) {
      (void)fs_.Remove(JoinPath(directory_, name));  // an empty file does no harm
    }
  }
  const Status made =
      CreateZeroFilled(fs_, JoinPath(directory_, MailboxName()), kMailboxSectors * kSectorBytes);
  return made.ok() ? Write(0, {boot_}) : made;
}

Status MountProbe::Answer(bool direct_io) {
  const Result<std::string> mailbox = ReadMailbox(OpenMode::kRead);
  Status status = mailbox.status();
  for (uint32_t sector = 1; sector < kMailboxSectors && status.ok(); ++sector) {
    const Turn turn = Turn::In(mailbox.value(), sector);
    if (turn.result == ProbeResult::kPending && turn.number % 2 == 1) {
      status = direct_io
                   ? TakeTurn(sector, turn, ProbeResult::kMemberMissesFiles)
                   : Write(sector, {turn.nonce, turn.number, ProbeResult::kMemberCachesPages});
    }
  }
  return status;
}

Result<ProbeResult> MountProbe::Ask(uint32_t joiner, uint64_t nonce) {
  // A plain look-up might be answered from the very cache that is to be found.
  const Result<std::string> mailbox = ReadMailbox(OpenMode::kOpenOrCreate);
  if (!mailbox.ok()) {
    return mailbox.status();
  }
  if (Turn::In(mailbox.value(), 0).nonce != boot_) {
    return ProbeResult::kNotOffered;
  }
  const uint32_t sector = 1 + joiner % (kMailboxSectors - 1);
  const Turn turn =
      std::exchange(begun_, nonce) == nonce ? Turn::In(mailbox.value(), sector) : Turn{nonce};
  if (turn.nonce != nonce) {
    return ProbeResult::kPending;
  }
  const Status status = turn.result == ProbeResult::kPending && turn.number % 2 == 0
                            ? TakeTurn(sector, turn, ProbeResult::kJoinerMissesFiles)
                            : Status::Ok();
  return status.ok() ? Result<ProbeResult>(turn.result) : status;
}

}  // namespace pgquorum::fusion
