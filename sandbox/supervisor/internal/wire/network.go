package wire

import "net/netip"

const (
	// AskAttend begins the connection of package outage for the gateway, and AskAttendLeases that for skerry-lease.
	AskAttend       = "attend"
	AskAttendLeases = "attend leases"

	// AskLink replaces an instance's Spec.Link. After SaidOK, the daemon sends the link as JSON, with the
	// directory of its group, and gets a LinkReply. It may close the connection instead.
	AskLink = "link"
	// MaxLink is more than the names and rules of a link take.
	MaxLink = 128 << 10

	// ActionNetwork makes init follow a new link. The first of Command.Args is "group" for a member, the
	// second is the text of resolv.conf or "", and the others replace Entry.Hosts.
	ActionNetwork = "network"
	InGroup       = "group"
)

// LinkReply is the response to AskLink.
type LinkReply struct {
	// NewSockets says that those of AskSocket were replaced.
	NewSockets bool   `json:"newSockets,omitempty"`
	Error      string `json:"error,omitempty"`
}

// AskHostPorts is followed by one of the verbs below. HostListen and HostClose take an address and port.
// HostAttend begins a connection of package outage. The others get a HostPortsReply, with any socket.
const (
	AskHostPorts = "host ports "
	HostListen   = "listen"
	HostClose    = "close"
	HostList     = "list"
	HostKnocks   = "knocks"
	HostAttend   = "attend"

	// ActionNameHost makes init add sandboxnet.HostLine to /etc/hosts.
	ActionNameHost = "name host"
)

// HostPortsReply is the response to AskHostPorts.
type HostPortsReply struct {
	Listeners []netip.AddrPort `json:"listeners,omitempty"`
	Error     string           `json:"error,omitempty"`
}
