// Package sandboxinit is pid 1 inside the sandbox. It starts the command, reaps orphans and
// reports to the shim. It shares its user and namespaces with the untrusted command, and
// reaches the shim only through the control socket.
//
// # Design
//
// Init sums the usage of the processes that it reaps, and kills and reaps the rest before it
// exits. A cgroup may not exist, and its I/O counters miss late writeback. Its CPU time is
// used if larger.
//
// Init copies bytes between the proxy port and the gateway's socket. A separate process could be
// killed by the command, and would keep the execution alive. In an instance, it reads each request's
// first line, because only it can see the names in the instance's /etc/hosts.
//
// In an instance, init starts the commands. It is pid 1 and not dumpable, and gets each
// command's socket from the supervisor, so the instance's root can neither signal, trace nor
// send it a message.
//
// A main process is process 1 of a PID namespace below init's, and later commands start in there too.
// Init stays outside, so they can neither see nor signal it, and its own /proc has them all. It makes that
// namespace only when the main process starts, because process 1 must be the first in it; see nestPermit.
// Without such a namespace, each command gets a parent other than init; see becomeParent.
//
// A command's processes are those with its value of RLIMIT_LOCKS, which Linux ignores and
// children inherit. A cgroup per command is slow and not always available, and root could kill
// a subreaper.
//
// A pause moves all processes but init into a frozen v2 cgroup. The v1 freezer is not used,
// because its processes survive SIGKILL. Otherwise init sends SIGSTOP to parents before their
// children, so that no shell sees its job stop.
//
// In an instance with an image, init can hold two capabilities that no program it starts gets.
// CAP_SYS_ADMIN lets it create the main process's PID namespace. CAP_SYS_PTRACE lets it translate the calls
// that name the ids of a bind mount's owner; see package bindowner.
package sandboxinit
