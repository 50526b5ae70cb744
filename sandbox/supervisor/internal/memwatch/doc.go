// Package memwatch enforces a sandbox's memory limit where no cgroup does. It runs in the shim, so it
// needs no daemon, and the sandbox can neither signal it nor lower its priority.
//
// # What counts
//
// A sandbox uses what a cgroup would charge and could not reclaim: anonymous and shared memory, also
// in swap, page tables, the files in its own tmpfs mounts, and open memfds. A page that several
// processes map counts once. Reserved address space and the page cache do not count. Neither does
// memory that /proc does not attribute: the kernel's buffers, and shared memory that no process has
// mapped or open.
//
// # Cost
//
// Counting shared pages once needs a walk of each process's page tables. Most checks therefore
// compute only an upper limit from the kernel's counters, and the walk follows if that is over the limit.
// Every kernel since 4.18 takes the same path; smaps_rollup separates files from memory only since 5.3.
//
// A page fault raises no event that an ordinary user can wait for, so the watch polls; see Watch.pause.
//
// # Changes during a walk
//
// The processes keep running, and each one's share is read at another moment. If a child maps a page after
// its parent was read, the shares add up to one and a half pages. A kill therefore counts only what each
// process had both before and after the walk. A process can also drop shared memory and map it again in
// between, which its size does not show. Shared memory beyond what one process maps therefore causes a kill
// only if four walks in a row find the excess.
//
// A walk can also count too little, as when a process that shares pages ends. Its result expires for that reason.
//
// # Kills
//
// The victim is the largest process, as with the kernel. Memory that was written to a tmpfs between two
// checks stays after a kill. The kernel would have refused those writes, so they cost no further process.
// A sandbox that is full of files can still run a small command, such as rm.
package memwatch
