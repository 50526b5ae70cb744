// Package egress is the gateway through which sandboxes reach a network: an
// HTTP proxy that judges every request by the policy of the execution that it
// comes from.
//
// Each execution has a unix socket of its own, in a directory that only its
// sandbox sees, so that the connection itself says whose it is and no credential
// lies in the sandbox. What comes over it is hostile. The gateway understands
// CONNECT, which carries TLS and nothing else, and requests for absolute http
// URIs, one a connection. It resolves names itself, checks every address of the
// answer against the special-purpose registries and connects to a checked
// address without a second look-up. It never follows a redirect: a client that
// does asks again, and is judged again. It terminates TLS only for hosts that get
// a header over HTTPS.
//
// A sandbox with a router (internal/linux/sandboxnet) can also connect directly. The gateway is then its DNS
// server, and maps each allowed name to an address. A connection to that address becomes the request
// that a client of the proxy would have sent, so all checks are the same code. Only a rule that names
// its port lets another protocol through. On 80 and 443 that must be SSH: unrelated sites share those
// ports, and their servers accept more spellings of HTTP and TLS than the gateway could recognize.
//
// Open makes an execution's socket before its sandbox starts, Release ends it
// when no process of it is alive. Close leaves the directories: a later gateway
// that calls Resume for the same execution is reached by the sandbox as before.
//
// For HTTPS credentials, a runner has one CA key, and each sandbox gets a name-constrained
// certificate for it. They share a subject, so a joined command can use its target's proxy.
// The trust is a mount and variables, never a change to an image's store, which a snapshot
// would keep. A terminated tunnel has one connection to its server, so the checks, limits and
// log record of any tunnel apply.
//
// A mapped or NAT64 form of a public address is dropped from a DNS response without denying
// the name, because DNS64 adds one to every name.
//
// # Reasons for the checks
//
//   - Requests are parsed strictly and their framing is rewritten, which prevents request smuggling. Bare
//     CR or LF, folded lines, and duplicate Host or length headers are refused.
//   - The rule *.suffix excludes the suffix itself, because that name can have another owner.
//   - An IP literal must be in canonical form, because the other spellings serve to evade lists.
//   - A name is resolved only once for a connection, which prevents DNS rebinding.
//   - A tunnel's TLS ClientHello must name the tunnel's host or none, so that one allowed name does not
//     open a whole CDN.
//   - In an install step, the configured package sources may have private addresses, because most clusters
//     have an internal mirror. Link-local, metadata and explicitly denied addresses stay unreachable.
//
// A denied request gets the header Skerry-Egress with the decision, reason, policy and target. The log has
// up to 20 allowed and 20 other requests for each execution and second. Further ones are only counted.
//
// The gateway has no SOCKS, because a small protocol is harder to misparse. It cannot carry the connections
// between the ranks of a multi-node job, so those need a host policy, which bypasses the gateway.
//
// A direct connection opens before the gateway has reached the server, on every port that the policy has for
// any host. The kernel refuses all other ports, so the gateway neither logs nor counts those attempts.
package egress
