// A standby of one site that was promoted to be another (sql/replication/replication_promotion.sql,
// docs/design/0029). Until its catalogue says so it looks like that site after a failover, and must
// neither write nor speak as that site. What tells them apart is its *mark*: a replication slot
// that holds nothing, the one durable thing that a standby can make, and that no copy of it has.
#pragma once

namespace pgquorum::replication::server {

// For the manager, before it starts anything; in transactions of its own. With a mark, makes the
// catalogue that of the new site and removes the mark. Raises; may be repeated after any failure.
void TakeOwnIdentity();

// Raises 55000 from the promotion until then.
void RequireOwnIdentity();

}  // namespace pgquorum::replication::server
