// pgquorum.wal_sender_buffer_size: the socket send buffer of WAL senders. It bounds the WAL that is
// under way to one standby, and with that the rate over a link with a long round trip.
#pragma once

namespace pgquorum::send_buffer {

// The largest size up to `wanted_bytes` that this machine gives a socket; 0 if the kernel's own
// tuning, which a fixed size switches off, gets closer to it.
int Attainable(int wanted_bytes);

// In a WAL sender: resizes its socket's buffer; 0 hands it back to the kernel. Does nothing in
// other processes.
void Apply(int wanted_kb);

}  // namespace pgquorum::send_buffer
