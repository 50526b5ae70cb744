package e2btest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// An episode is what a harness does for one task: start, upload, commands, verify and delete.
const (
	Commands = 20
	// Verifier is the uploaded script. It prints the numbers of the commands that ran.
	Verifier     = "cat /tmp/log\n"
	VerifierPath = "/tmp/verify.sh"
)

// Step returns an episode's nth command.
func Step(n int) string { return fmt.Sprintf("echo %d >>/tmp/log", n) }

// Verify checks the verifier's output. A command that is not in unsure ran once, and the others at most once.
func Verify(output string, unsure []int) error {
	lines := strings.Fields(output)
	for n := range Commands {
		count := len(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return line != strconv.Itoa(n) }))
		if count > 1 || count == 0 && !slices.Contains(unsure, n) {
			return fmt.Errorf("command %d ran %d times: %q", n, count, output)
		}
	}
	return nil
}

// Each runs n episodes, some at a time, and returns their errors.
func Each(n, parallel int, episode func(i int) error) error {
	var next atomic.Int64
	var workers sync.WaitGroup
	errs := make([]error, n)
	for range parallel {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				errs[i] = episode(i)
			}
		})
	}
	workers.Wait()
	return errors.Join(errs...)
}

// Harness runs episodes through a listener. Like Harbor, it repeats other calls after a broken
// connection, but never a command; it reconnects to that.
type Harness struct {
	URL, Key, Template string
	// Progress counts the commands, and Broken the connections that broke.
	Progress, Broken atomic.Int64
}

var pool = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}}

func (h *Harness) send(route, body string, header ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequest(method, h.URL+path, strings.NewReader(body)) //nolint:noctx // the listener's waits are bounded
	if err != nil {
		return nil, err
	}
	for pair := range slices.Chunk(append(header, "X-API-Key", h.Key), 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return pool.Do(req)
}

// persist repeats try for a minute.
func (h *Harness) persist(try func() (again bool, err error)) error {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		again, err := try()
		if !again || time.Since(began) > time.Minute { // the patience of the harness that this imitates
			return err
		}
		h.Broken.Add(1)
	}
}

// Call makes a call that is safe to repeat, and decodes its response unless out is nil.
func (h *Harness) Call(route, body string, out any, header ...string) error {
	return h.persist(func() (bool, error) {
		res, err := h.send(route, body, header...)
		if err != nil {
			return true, err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		switch {
		case err != nil:
			return true, err
		case res.StatusCode >= 300 && (res.StatusCode != http.StatusNotFound || res.Request.Method != http.MethodDelete):
			return res.StatusCode == http.StatusServiceUnavailable, fmt.Errorf("%s: %d %s", route, res.StatusCode, text)
		case out == nil:
			return false, nil
		}
		return false, json.Unmarshal(text, out)
	})
}

// Sandbox has a sandbox's id and token.
type Sandbox struct{ SandboxID, EnvdAccessToken string }

// ErrUnsure means that the connection broke before a command's pid came.
var ErrUnsure = errors.New("the command may have started")

// Run returns a command's output, or as much as came before a reconnection.
func (h *Harness) Run(s Sandbox, script string) (output string, err error) {
	route, body, pid, ended := "POST /process.Process/Start", Command(script, nil), 0, false
	err = h.persist(func() (bool, error) {
		res, err := h.send(route, Frame(body), append([]string{"X-Access-Token", s.EnvdAccessToken}, StreamHeaders...)...)
		if err == nil {
			err = ReadEvents(res, func(e Event) bool {
				if e.Event.Start != nil {
					pid = e.Event.Start.PID
				}
				output, ended = output+string(e.Event.Data["stdout"]), ended || e.Event.End != nil && e.Event.End.ExitCode == 0
				return true
			})
		}
		broke := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(interface{ Timeout() bool }))
		switch {
		case ended:
			return false, nil
		case !broke:
			return false, fmt.Errorf("%s: %w", script, errors.Join(err, errors.New("it did not succeed")))
		case pid == 0:
			h.Broken.Add(1)
			return false, ErrUnsure
		}
		route, body = "POST /process.Process/Connect", fmt.Sprintf(`{"process":{"pid":%d}}`, pid)
		return true, err
	})
	return output, err
}

// Episode runs the ith episode.
func (h *Harness) Episode(i int) (err error) {
	var s Sandbox
	if err := h.Call("POST /v2/sandboxes", fmt.Sprintf(`{"templateID":%q,"timeout":3600}`, h.Template), &s, "Idempotency-Key", fmt.Sprint("episode-", i)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.Call("DELETE /sandboxes/"+s.SandboxID, "", nil)) }()
	if err := h.Call("POST /files?path="+VerifierPath, Verifier, nil, "X-Access-Token", s.EnvdAccessToken, "Content-Type", "application/octet-stream"); err != nil {
		return err
	}
	var unsure []int
	for n := range Commands {
		if _, err := h.Run(s, Step(n)); errors.Is(err, ErrUnsure) {
			unsure = append(unsure, n)
			_ = h.Call("GET /health", "", nil) // waits for the listener
		} else if err != nil {
			return err
		}
		h.Progress.Add(1)
	}
	return h.persist(func() (bool, error) { // the verifier only reads
		before := h.Broken.Load()
		output, err := h.Run(s, "bash "+VerifierPath)
		if err == nil {
			err = Verify(output, unsure)
		}
		return err != nil && h.Broken.Load() != before, err
	})
}
