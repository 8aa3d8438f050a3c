#include "extension/hooks/wal_receiver.h"

namespace pgquorum::hooks {

const WalReceiverFunctionsType* ChangeWalReceiver(void (*change)(WalReceiverFunctionsType&)) {
  static const WalReceiverFunctionsType* original = nullptr;
  static WalReceiverFunctionsType changed;
  if (original == nullptr) {
    load_file("libpqwalreceiver", false);
    original = WalReceiverFunctions;
    changed = *original;
    WalReceiverFunctions = &changed;
  }
  change(changed);
  return original;
}

}  // namespace pgquorum::hooks
