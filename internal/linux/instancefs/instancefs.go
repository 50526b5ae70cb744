package instancefs

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
)

// Operations of a Request.
const (
	List       = "list"   // writes a File for the path, and one for each entry
	Stat       = "stat"   // writes a File for the path, without following a link
	Read       = "read"   // writes a file's content
	Pack       = "pack"   // writes a directory as a tar archive
	Write      = "write"  // reads a file's content in frames
	Unpack     = "unpack" // reads a tar archive in frames
	Mkdir      = "mkdir"  // writes a File
	Move       = "move"   // writes a File
	Remove     = "remove"
	Reown      = "reown"       // reads Changes, and gives them to root
	Browse     = "browse"      // answers the queries of a Browser
	StartWatch = "start-watch" // these three write each Event that has not been read
	ReadWatch  = "read-watch"
	EndWatch   = "end-watch"
	serveWatch = "watch"
)

// Request is one operation on a path.
type Request struct {
	Op          string `json:"op"`
	Path        string `json:"path"`
	Destination string `json:"destination,omitempty"`
	// Account is the user whose home "~" is. With Give, it gets what is written or created.
	Account    string            `json:"account,omitempty"`
	Give       bool              `json:"give,omitempty"`
	Mode       uint32            `json:"mode,omitempty"`
	Attributes map[string]string `json:"attributes,omitempty"`
	Offset     int64             `json:"offset,omitempty"`
	// Length limits the bytes to read, unless it is 0, or the entries to list.
	Length int64  `json:"length,omitempty"`
	After  string `json:"after,omitempty"`
	Depth  int    `json:"depth,omitempty"`
	// Watch is the ID of a watch. Wait is how long to wait for its first event.
	Watch     string        `json:"watch,omitempty"`
	Wait      time.Duration `json:"wait,omitempty"`
	Recursive bool          `json:"recursive,omitempty"`
	Describe  bool          `json:"describe,omitempty"`

	owner *owner
}

// Args returns the arguments of runnerd-shim.
func (r Request) Args() []string {
	b, _ := json.Marshal(r) // it has only strings and numbers
	return []string{"files", string(b)}
}

// Report is what an operation writes to standard error.
type Report struct {
	Failure
	// Path is the absolute path, after a success.
	Path string `json:"path,omitempty"`
}

// Failure is why an operation failed. Field and Remedy are set where Errno does not imply them.
type Failure struct {
	Errno   syscall.Errno `json:"errno,omitempty"`
	Message string        `json:"message,omitempty"`
	Field   string        `json:"field,omitempty"`
	Remedy  string        `json:"remedy,omitempty"`
}

// Error implements error.
func (f *Failure) Error() string { return f.Message }

func failureOf(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	return &Failure{Errno: errno, Message: err.Error()}
}

// Main performs an encoded Request on the standard streams, and returns the exit status.
func Main(request string) int {
	var r Request
	err := json.Unmarshal([]byte(request), &r)
	if err == nil {
		err = r.lookUpAccount()
	}
	if err == nil {
		out := bufio.NewWriterSize(os.Stdout, 64<<10)
		err = errors.Join(r.do(os.Stdin, out), out.Flush())
	}
	if err != nil {
		_ = json.NewEncoder(os.Stderr).Encode(Report{Failure: *failureOf(err)})
		return 1
	}
	_ = json.NewEncoder(os.Stderr).Encode(Report{Path: absolute(r.Path)})
	return 0
}

// InHome reports whether a path is "~" or starts with "~/".
func InHome(name string) bool { return name == "~" || strings.HasPrefix(name, "~/") }

// lookUpAccount does so only if it must, so that root can repair /etc/passwd.
func (r *Request) lookUpAccount() error {
	if !r.Give && !InHome(r.Path) && !InHome(r.Destination) {
		return nil
	}
	user, err := passwd.LookUp(r.Account)
	if err != nil {
		message, remedy, _ := strings.Cut(err.Error(), "; ")
		return &Failure{Message: message, Field: "user", Remedy: remedy}
	}
	for _, name := range []*string{&r.Path, &r.Destination} {
		if InHome(*name) {
			*name = cmp.Or(strings.TrimSuffix(user.Home, "/")+(*name)[1:], "/")
		}
	}
	if r.Give {
		r.owner = &owner{int(user.UID), int(user.GID)}
	}
	return nil
}

func absolute(name string) string {
	abs, _ := filepath.Abs(name) // it fails if the working directory is gone
	return cmp.Or(abs, name)
}

func (r Request) do(in io.Reader, out io.Writer) error {
	switch r.Op {
	case List:
		return r.list(out)
	case Stat:
		return stat(r.Path, out)
	case Read:
		return r.read(out)
	case Pack:
		return pack(r.Path, out)
	case Write:
		return r.write(&frameReader{from: bufio.NewReader(in)})
	case Unpack:
		return r.unpack(&frameReader{from: bufio.NewReader(in)})
	case Mkdir:
		return r.mkdir(out)
	case Move:
		return r.move(out)
	case Remove:
		return os.RemoveAll(r.Path)
	case Reown:
		return reown(r.Path, in)
	case Browse:
		return r.browse(in, os.Stdout)
	case StartWatch:
		return r.startWatch(out)
	case ReadWatch, EndWatch:
		return r.readWatch(out)
	case serveWatch:
		return r.serveWatch()
	}
	return fmt.Errorf("unknown operation %q", r.Op)
}

// openRegular does not block on a FIFO.
func openRegular(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = &os.PathError{Op: "read", Path: name, Err: syscall.EISDIR}
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%s is not a regular file", name)
	default:
		return f, nil
	}
	return nil, errors.Join(err, f.Close())
}

func (r Request) read(out io.Writer) error {
	f, err := openRegular(r.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	if r.Offset > 0 {
		if _, err := f.Seek(r.Offset, io.SeekStart); err != nil {
			return err
		}
	}
	var from io.Reader = f
	if r.Length > 0 {
		from = io.LimitReader(f, r.Length)
	}
	_, err = io.Copy(out, from)
	return err
}
