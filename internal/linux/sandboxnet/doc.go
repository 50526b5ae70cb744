// Package sandboxnet connects a sandbox to the egress gateway and to the other members of its group.
//
//	sandbox's namespace        router's namespace                 runnerd
//	eth0 ------- veth -------- DNS socket, a listener per port -- egress gateway
//	                           |
//	other members -- veth -----+
//
// # Design
//
// The network stack is the kernel's. The router is a network namespace with no process and no
// link to the host. DNS maps each allowed name to an address in Mapped, all of which are local
// to the router. A policy's rules name their ports, so a listener for each catches every
// connection that could be allowed, and its local address gives the name. In the sandbox's own
// namespace, those listeners would take the ports from its servers.
//
// A stack in user space could refuse a connection before it is established. It would also parse
// a sandbox's raw packets in the daemon, need /dev/net/tun, and interrupt a group's traffic
// whenever the daemon restarts. Netfilter's redirection needs modules that many sites disable.
//
// The kernel refuses a connection to any other port, and nothing logs it. That would take a raw
// socket, and older kernels visit those of all namespaces for each TCP packet of the host.
//
// Members share one router, which forwards between them. Each member's sockets are bound to its
// own link, so the link identifies it, whatever source address it forges.
//
// A sandbox has no default route, so a connection to any other address fails immediately. Both ends
// of a link have one hardware address and do not use ARP, because the table of neighbors is
// limited for the whole host.
//
// The supervisor holds the router and the sockets, and serves them while the daemon is down (package
// outage). The kernel removes the router after its last member. A running sandbox changes its group
// by getting a new link, so nothing inside it can undo that.
//
// An instance with host ports has a second link, to a namespace that has only their listeners. So they
// take no port from its servers, no other member reaches them, and a change of its network leaves them.
//
// An ordinary user has every capability in the user namespaces that it owns, also from outside.
// Only the creation of a socket needs a process inside.
package sandboxnet
