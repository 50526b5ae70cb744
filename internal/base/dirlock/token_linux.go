package dirlock

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// free is the token of a directory without an owner.
const free = "free"

// token describes an owner. Its name is a URL query, so that fields can be added.
type token struct {
	host    string
	space   string // the boot and the PID namespace
	pid     int
	started string // detects a reused PID
	renewed int64  // Unix milliseconds; 0 unless it is a lease
}

func (t token) name() string {
	return url.Values{"host": {t.host}, "space": {t.space}, "pid": {strconv.Itoa(t.pid)}, "started": {t.started},
		"renewed": {strconv.FormatInt(t.renewed, 10)}}.Encode()
}

func parseToken(name string) (t token, ok bool) {
	v, _ := url.ParseQuery(name) // a bad field is missing
	t = token{host: v.Get("host"), space: v.Get("space"), started: v.Get("started")}
	t.pid, _ = strconv.Atoi(v.Get("pid"))
	t.renewed, _ = strconv.ParseInt(v.Get("renewed"), 10, 64)
	return t, t.pid > 0 && t.started != ""
}

func ownToken() (token, error) {
	host, err := os.Hostname()
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // systemd's ProcSubset hides it
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return token{host: host, space: strings.TrimSpace(string(boot)) + "." + strings.Trim(namespace, "pid:[]"),
		pid: os.Getpid(), started: startTime("self")}, err
}

// startTime returns "" once all threads of a process have exited.
func startTime(pid string) string {
	const state, threads, started = 0, 17, 19
	stat, _ := os.ReadFile("/proc/" + pid + "/stat")
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= started || fields[state] == "Z" && fields[threads] == "1" {
		return ""
	}
	return fields[started]
}

// tokens is the path of a TokenDir.
type tokens string

func (d tokens) path(name string) string { return filepath.Join(string(d), name) }

// list returns one name, except in a new directory or a restored backup.
func (d tokens) list() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	if err == nil && len(entries) == 0 { // a listing can miss a file that is being renamed
		entries, err = os.ReadDir(string(d))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// create adds a free token unless there is a token.
func (d tokens) create() error {
	temp, err := os.MkdirTemp(filepath.Dir(string(d)), TokenDir+"-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	if err := os.WriteFile(filepath.Join(temp, free), nil, 0o600); err != nil {
		return err
	}
	// Unlike os.Rename, this replaces an empty directory.
	if err := syscall.Rename(temp, string(d)); err != nil && !errors.Is(err, fs.ErrExist) {
		return &fs.PathError{Op: "create", Path: string(d), Err: err}
	}
	return nil
}

// swap fails with fs.ErrNotExist if another process has renamed the token first.
func (d tokens) swap(from, to string) error {
	err := os.Rename(d.path(from), d.path(to))
	if err != nil {
		// NFS can report a failure if it has sent the request twice.
		if names, _ := d.list(); slices.Contains(names, to) {
			return nil
		}
	}
	if errors.Is(err, syscall.ESTALE) {
		return fs.ErrNotExist
	}
	return err
}
