// Functions, operators and types of the extensions that the groups have. Their values stay bytea
// in chunks, parameters and results. A fragment decodes one only where it is an argument.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Whether the expression has a scalar type that a group can decode, with its default collation.
bool HasExtensionType(Node* expression);
// Whether it calls an immutable function or operator that the groups have from an extension.
bool IsExtensionCall(Node* node);
// Of a function, operator or relabeling; otherwise NIL.
List* OperandsOf(Node* node);
// Of a node of a tree that ships.
bool UsesExtension(Node* node, int depth);
// A copy with calls of pgquorum_internal.stored_value().
Node* DecodeOperands(Node* tree);

}  // namespace pgquorum::sharding
