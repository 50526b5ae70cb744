// Package bindowner makes the uid and gid of a sudo.Owner mean that user, however a process or a
// file of the sandbox gets them. It needs only the standard library and x/sys.
//
// # Design
//
// On the host, the owner is the sandbox's root. A user namespace cannot give one id two numbers, so
// the owner's own numbers stand for other ids. A seccomp filter therefore reports the calls that name
// them. Init then starts "runnerd-shim owner", which exits when it is idle.
//
// That process attaches to the caller with ptrace, and has it make other calls instead. The kernel
// thus resolves each path and checks each permission as the caller, and the tracer needs no rules for either.
//
//   - A change of owner gets root's id. An id that the file system cannot store is left out.
//   - A process that takes the owner's ids moves into a nested user namespace in which root's ids have
//     those numbers. It loses the capabilities that it would have lost anyway.
//   - The kernel refuses that move to a process with threads, and one that keeps a saved id may want
//     it back. Such a process takes the other ids, with root's for file access, and moves at its next exec.
//
// A filter that only fakes these calls would leave a service with uid 0 and its capabilities, and
// a third user's files with that user. Where the kernel cannot report calls, a process therefore becomes
// the sandbox's ordinary user with the owner's number, and a change of owner to that number fails.
//
// The filter is no security boundary. A call that avoids it gets the sandbox's ordinary user with that number.
//
// # Known gaps
//
// The emulation is incomplete for these programs:
//
//   - One that switches to the owner's uid, and has threads or sets its own groups, loses the owner's
//     supplementary groups.
//   - One that switches with threads or a saved id of 0 sees the owner's files as root's until its next
//     exec, and a debugger cannot attach to it.
//   - One that is executed after a switch in a chroot, after seteuid alone, or by a set-uid bit becomes an
//     ordinary user of the sandbox. If the owner's uid is above the sandbox's range, the program in a
//     chroot is killed.
//   - A reported call can return EINTR if a signal handler lacks SA_RESTART, and EAGAIN at the limit on
//     processes. Under a debugger, it returns EPERM.
//
// A program with threads that switches to the owner's gid and another uid gets that group only as a
// supplementary group, and only if it asks for that. If the owner's uid is above the sandbox's range, a
// program with threads that switches to it gets 0 from getuid until its next exec.
//
// If the image has a user with the owner's uid, a process with that uid gets CAP_DAC_OVERRIDE and CAP_FOWNER,
// so that it can still use that user's files. It can run Skerry's sudo, but not the image's /usr/bin/sudo.
package bindowner
