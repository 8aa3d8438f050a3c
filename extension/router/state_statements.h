// A pooled backend's statements about the state that the router carries: settings, prepared
// statements and channels.
#pragma once

struct Node;

namespace pgquorum::router::server {

// True: the statement is carried out.
bool RunStateStatement(Node* statement);
void AfterStateStatement(Node* statement);

void WrapSetConfig();

}  // namespace pgquorum::router::server
