// The check hook of transaction_read_only, on members with fusion storage.
#pragma once

namespace pgquorum::hooks {

void InstallAccessMode();

}  // namespace pgquorum::hooks
