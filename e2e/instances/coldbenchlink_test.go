//go:build bench

package instances

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
)

const (
	farAddress  = "10.213.78.2"
	oneWayDelay = 500 * time.Microsecond
	timePerByte = 8 * time.Nanosecond
	// linkQueue is the number of packets in flight in one direction.
	linkQueue = 256
)

// coldLink connects empty runners with the coordinator and the source.
type coldLink struct {
	address string   // of the runners
	enter   []string // a wrapper that runs a command there
}

// holdNamespaces returns the ID of a process that has only loopback, and a /dev/fuse for every user.
func holdNamespaces(b imageBench) string {
	cmd := rootCommand(b.t.TempDir(), append(devtest.WithFUSE(), "unshare", "--net", "sh", "-ec", "ip link set lo up; echo; exec cat"))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	b.check(err)
	out, err := cmd.StdoutPipe()
	b.check(err)
	b.check(cmd.Start())
	b.t.Cleanup(func() {
		in.Close()
		cmd.Wait()
	})
	_, err = out.Read(make([]byte, 1))
	b.check(err)
	return fmt.Sprint(cmd.Process.Pid)
}

// newGigabitLink carries packets between two TUN devices, because not every kernel has netem.
func newGigabitLink(b imageBench) coldLink {
	var carriers sync.WaitGroup
	b.t.Cleanup(carriers.Wait)
	pid, near, far := holdNamespaces(b), openTUN(b, "near"), openTUN(b, "far")
	b.asRoot(`ip link set dev far netns "$0"
		ip address add "$1" peer "$2" dev near; ip link set dev near up
		nsenter --target "$0" --net sh -ec "ip address add $2 peer $1 dev far; ip link set dev far up"`, pid, sourceAddress, farAddress)
	for from, to := range map[*os.File]*os.File{near: far, far: near} {
		line := make(chan delayedPacket, linkQueue)
		carriers.Go(func() { schedulePackets(from, line) })
		carriers.Go(func() { deliverPackets(line, to) })
	}
	// A refused connection takes one round trip.
	ms := medians(101, func() { net.Dial("tcp", farAddress+":1") })
	b.t.Logf("the gigabit link has a measured round trip of %.2f ms", ms[0])
	return coldLink{address: farAddress, enter: []string{"nsenter", "--target", pid, "--net"}}
}

// openTUN enables segmentation offload, so that one system call carries up to 64 KiB with an MTU of 1500.
func openTUN(b imageBench, name string) *os.File {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	b.check(err)
	request, err := unix.NewIfreq(name)
	b.check(err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	b.check(unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	b.check(unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4))
	device := os.NewFile(uintptr(fd), name)
	b.t.Cleanup(func() { device.Close() })
	return device
}

type delayedPacket struct {
	due  time.Time
	data []byte
}

func schedulePackets(from *os.File, line chan<- delayedPacket) {
	defer close(line)
	// Besides the queued packets, one is being read and one delivered.
	buffers := make([][65 << 10]byte, linkQueue+2)
	var busyUntil time.Time
	for i := 0; ; i++ {
		buffer := buffers[i%len(buffers)][:]
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if now := time.Now(); now.After(busyUntil) {
			busyUntil = now
		}
		busyUntil = busyUntil.Add(time.Duration(n) * timePerByte)
		line <- delayedPacket{busyUntil.Add(oneWayDelay), buffer[:n]}
	}
}

// deliverPackets sleeps in the kernel, because Go's timers round up to a millisecond. Its thread ends with it.
func deliverPackets(line <-chan delayedPacket, to *os.File) {
	runtime.LockOSThread()
	unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	for packet := range line {
		for wait := time.Until(packet.due); wait > 0; wait = time.Until(packet.due) {
			pause := unix.NsecToTimespec(wait.Nanoseconds())
			unix.Nanosleep(&pause, nil)
		}
		to.Write(packet.data) // TCP repeats a lost packet
	}
}
