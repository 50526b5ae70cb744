// Command become changes ids as Go programs do, with several threads.
//
//	become exec ID PROGRAM ARGS...  switches to ID and executes the program
//	become gosu ID PROGRAM ARGS...  the same as gosu 1.14 does it: without groups, and in one thread
//	become spawn ID PROGRAM ARGS... runs the program in a child that has ID
//	become serve ID FILE            switches to ID, checks that, and writes the file and one from a child
//	become give ID FILE             creates the file and gives it to ID by its descriptor
package main

import (
	"errors"
	"log"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
)

func main() {
	id, err := strconv.Atoi(os.Args[2])
	must(err)
	args := os.Args[3:]
	switch os.Args[1] {
	case "exec":
		switchTo(id)
		program, err := exec.LookPath(args[0])
		must(err)
		must(syscall.Exec(program, args, os.Environ()))
	case "gosu":
		runtime.LockOSThread()
		must(syscall.Setgroups(nil))
		for _, call := range []uintptr{syscall.SYS_SETGID, syscall.SYS_SETUID} {
			if _, _, errno := syscall.RawSyscall(call, uintptr(id), 0, 0); errno != 0 {
				must(errno)
			}
		}
		must(syscall.Exec(args[0], args, os.Environ()))
	case "spawn":
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}}
		must(cmd.Run())
	case "serve":
		switchTo(id)
		if id < 65536 && (os.Geteuid() != id || os.Getegid() != id) || syscall.Setuid(7) == nil {
			must(errors.New("the switch had no effect"))
		}
		must(os.WriteFile(args[0], nil, 0o600))
		must(exec.Command("touch", args[0]+".child").Run())
	case "give":
		f, err := os.Create(args[0])
		must(err)
		must(f.Chown(7, 7))
		must(f.Chown(id, id))
	}
}

func switchTo(id int) {
	must(syscall.Setgroups([]int{id}))
	must(syscall.Setgid(id))
	must(syscall.Setuid(id))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
