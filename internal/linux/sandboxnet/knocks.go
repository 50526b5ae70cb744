package sandboxnet

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// A knock is an attempt to connect to a port of HostAddress that has no listener. A packet socket sees
// it. That is bound to the link, so it costs the host's other traffic nothing.

// KnockSize is how much of a packet is read: an IPv4 header without options, and TCP's two ports.
const KnockSize = 24

// openKnocks returns -1 after a failure.
func openKnocks(n Netlink) int {
	fd, err := n.openSocket(socketKind{unix.AF_PACKET, unix.SOCK_DGRAM})
	if err != nil {
		return -1
	}
	ipv4 := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	if WatchKnocks(fd, nil) != nil || unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: ipv4, Ifindex: insideIndex}) != nil {
		_ = unix.Close(fd)
		return -1
	}
	return fd
}

// WatchKnocks makes HostLink.Knocks receive the first packet of each TCP connection, except those to some ports.
func WatchKnocks(fd int, except []uint16) error {
	const versionAt, protocolAt, flagsAt, plainIPv4, syn = 0, 9, 33, 0x45, 2
	const loadByte, ifEqual = unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
	drop := unix.SockFilter{Code: unix.BPF_RET}
	program := []unix.SockFilter{
		{Code: loadByte, K: flagsAt}, {Code: unix.BPF_JMP | unix.BPF_JSET, K: syn, Jt: 1}, drop,
		{Code: loadByte, K: versionAt}, {Code: ifEqual, K: plainIPv4, Jt: 1}, drop,
		{Code: loadByte, K: protocolAt}, {Code: ifEqual, K: unix.IPPROTO_TCP, Jt: 1}, drop,
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: KnockSize - 2},
	}
	for _, port := range except {
		program = append(program, unix.SockFilter{Code: ifEqual, K: uint32(port), Jf: 1}, drop)
	}
	program = append(program, unix.SockFilter{Code: unix.BPF_RET, K: KnockSize})
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
}

// KnockPort returns the port that a packet is for.
func KnockPort(packet [KnockSize]byte) uint16 { return binary.BigEndian.Uint16(packet[KnockSize-2:]) }
