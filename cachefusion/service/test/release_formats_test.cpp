// The roster, the interconnect and the archived redo of instances, as the releases wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/test/release_golden.h"
#include "cachefusion/service/envelope.h"
#include "cachefusion/service/roster.h"
#include "cachefusion/service/shipment.h"
#include "cachefusion/wire/codec.h"

namespace pgquorum::fusion::release {
namespace {

constexpr InstanceId kOne(1);
constexpr InstanceId kTwo(2);

Message MessageWithEveryPart() {
  const PageId page{11, 12};
  const ResourceId resource{13, 14};
  const LockOwner owner = MakeOwner(kOne, 15);
  const LockOwner other = MakeOwner(kTwo, 16);
  const LockValue value{{'v'}, 17, true};
  return {.type = MessageType::kHandOver,
          .from = kOne,
          .to = kTwo,
          .epoch = Epoch(18),
          .page = page,
          .mode = BlockMode::kExclusive,
          .have = BlockMode::kShared,
          .psn = Psn(19),
          .peer = InstanceId(3),
          .conversion = 20,
          .dirty = true,
          .unsaved = false,
          .past = true,
          .recover = false,
          .last = false,
          .deaths = true,
          .bucket = 21,
          .lock = {resource, owner, WaitId(22), LockMode::kPw, true, false, true, value},
          .data = "page",
          .frames = {{page, BlockMode::kShared, Psn(23), true, false, Psn(24)}},
          .locks = {{LockReport::kValue, resource, owner, LockMode::kEx, value}},
          .marks = {{page, Psn(25)}},
          .edges = {{owner, WaitId(26), other, resource}},
          .entries = {{page,
                       kOne,
                       InstanceSet(6),
                       true,
                       {{kTwo, Psn(27)}},
                       {{MessageType::kWriteRequest, kTwo, BlockMode::kExclusive,
                         BlockMode::kShared, Psn(28)}}}},
          .resources = {{resource,
                         {{owner, LockMode::kPr}},
                         {{owner, LockMode::kEx, WaitId(29)}},
                         {{other, LockMode::kCw, WaitId(30)}},
                         value}}};
}

TEST(ReleaseFormats, Roster) {
  const RosterEntry evicted{
      kOne, Incarnation(13), LifeState::kEvicted, true, false, 16, 17, 18, 19, 20, {'k'}, 21};
  const RosterEntry fenced{
      kTwo, Incarnation(14), LifeState::kFenced, false, true, 22, 23, 24, 25, 26, {'l'}, 27};
  const Roster roster{
      11, Epoch(12), Incarnation(15), Incarnation(14), Incarnation(13), {evicted, fenced}};
  ExpectReleaseFormat("fusion_roster_v2.bin", roster, EncodeRoster(roster), DecodeRoster);
}

TEST(ReleaseFormats, Interconnect) {
  const Datagram datagram{kOne, kTwo, Incarnation(11), Incarnation(12), 13, 14, "payload"};
  const Envelope envelope{EnvelopeKind::kCall, Epoch(11), 12, 13, "body"};
  const PeerStatus status{11, 12, {13, 14}, 15, 16, 17, 18, 19, 20, 21, 22, 23};
  const CallArguments arguments = {11, 12, 13, 14};
  const Message message = MessageWithEveryPart();
  ExpectReleaseFormat("fusion_datagram.bin", datagram, EncodeDatagram(datagram), DecodeDatagram);
  ExpectReleaseFormat("fusion_envelope.bin", envelope, EncodeEnvelope(envelope), DecodeEnvelope);
  ExpectReleaseFormat("fusion_status.bin", status, EncodeStatus(status), DecodeStatus);
  ExpectReleaseFormat("fusion_arguments.bin", arguments, EncodeArguments(arguments),
                      DecodeArguments);
  ExpectReleaseFormat("fusion_message.bin", message, EncodeMessage(message), DecodeMessage);
}

template <typename T>
void ExpectShipment(const std::string& name, const T& value) {
  ExpectReleaseCodec(
      name, Shipment(value), [](const Shipment& any) { return EncodeShipment(std::get<T>(any)); },
      DecodeShipment);
}

TEST(ReleaseFormats, ArchivedRedo) {
  ControlState control;
  control.incarnation = Incarnation(19);
  control.oldest_unresolved = 20;
  control.next_transaction = 21;
  control.next_scn = 22;
  ExpectShipment("fusion_archive_chunk.bin",
                 RedoChunk{Incarnation(11), RedoAddress(12), "records"});
  ExpectShipment("fusion_archive_cut.bin", ClusterCut{11,
                                                      12,
                                                      13,
                                                      Incarnation(14),
                                                      {{Incarnation(15), RedoAddress(16)}},
                                                      {{Incarnation(17), RedoAddress(18)}},
                                                      {{kTwo, control}}});
}

TEST(ReleaseFormats, ArchivedCutWithAVisibilityMap) {
  ExpectShipment("fusion_archive_cut_with_map.bin",
                 ClusterCut{11, 12, 13, Incarnation(14), {}, {}, {}, true});
}

}  // namespace
}  // namespace pgquorum::fusion::release
