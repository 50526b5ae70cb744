package hint

// refusedThread matches the messages of shells, Python, C++, Ray, OpenBLAS, OpenMP, Go and Java.
var refusedThread = pattern(`(fork: (retry: )?|thread: |Thread creation failed: |what\(\): +)Resource temporarily unavailable|` +
	`[Cc]an(not|'t) fork|can't start new thread|pthread_create failed|failed to create new OS thread|unable to create (new )?native thread`)

// OfThreads returns a hint if the output of a command that did not succeed shows that it could not start a process or thread.
// Without a pids cgroup, Linux keeps no record of that.
func OfThreads(output string) string {
	if !refusedThread(output) {
		return ""
	}
	return "the command may have reached its limit of processes and threads; start fewer, for example with OMP_NUM_THREADS=4; or ask an admin to raise limits.processes"
}

func (r Run) threads() string {
	if !r.Failed {
		return ""
	}
	return OfThreads(r.Output)
}
