package admin

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/sandbox/cgroup"
)

// newConfinedDev starts skerry dev and, where the user may, moves it into a memory cgroup.
func newConfinedDev(t *testing.T, limit int64) *devtest.Dev {
	t.Helper()
	layout, err := cgroup.Setup()
	if err != nil {
		t.Fatal(err)
	}
	d := devtest.New(t)
	if !layout.Has(cgroup.Memory) {
		t.Logf("the daemons run without a memory cgroup: %s", layout.Why[cgroup.Memory])
		return d
	}
	group := layout.Dirs("decoding-"+rand.Text(), cgroup.Limits{MemoryBytes: limit})[0]
	if err := os.Mkdir(group.Path, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.Kill()
		d.Eventually("the cgroup is empty", func() bool { return os.Remove(group.Path) == nil })
	})
	for _, s := range group.Settings {
		if err := os.WriteFile(filepath.Join(group.Path, s.File), []byte(s.Value), 0); err != nil && !s.Optional {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(group.Path, "cgroup.procs"), []byte(strconv.Itoa(d.Cmd.Process.Pid)), 0); err != nil {
		t.Fatal(err)
	}
	return d
}

// peakMiB returns the highest resident size that the daemons have had.
func peakMiB(d *devtest.Dev) (mib int) {
	d.T.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", d.Cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, scanErr := fmt.Sscan(rest, &mib); err != nil || scanErr != nil {
		d.T.Fatalf("the daemons are gone: %v, %v", err, scanErr)
	}
	return mib >> 10
}

// badRequest is a request and a part of its refusal.
type badRequest struct{ name, path, contentType, encoding, body, want string }

func refuses(d *devtest.Dev, token string, copies int, bad badRequest) {
	var wg sync.WaitGroup
	for range copies {
		wg.Go(func() {
			req, err := http.NewRequestWithContext(d.T.Context(), http.MethodPost, d.Ready.Endpoint+bad.path, strings.NewReader(bad.body))
			if err != nil {
				d.T.Error(err)
				return
			}
			req.Header = http.Header{"Content-Type": {bad.contentType}, "Content-Encoding": {bad.encoding}}
			res, err := devtest.Bearer(token).RoundTrip(req)
			if err != nil {
				d.T.Errorf("%s: %v", bad.name, err)
				return
			}
			defer res.Body.Close()
			if text, _ := io.ReadAll(res.Body); !strings.Contains(string(text), bad.want) {
				d.T.Errorf("%s: %.300s", bad.name, text)
			}
		})
	}
	wg.Wait()
}

const jsonType = "application/json"

func badFile(name, want string) badRequest {
	return badRequest{name, rpc.EnvironmentServiceCreateEnvironmentProcedure, jsonType, "", `{"name":"e","file":"` + name + `"}`, want}
}

const writeBadInputs = `python3 - <<'END'
import os, struct, tarfile, zlib
def write(name, text): open(name, "w").write(text)
write("pyproject.toml", "[project]\ndependencies=" + "[" * 10**6 + "]" * 10**6)
write("environment.yml", "dependencies: [" + "a," * 4_000_000 + "]")
write("tags.yml", "%TAG ! " + "x" * 10**6 + "\n---\ndependencies: [" + "!a b," * 50_000 + "]")
write("pylock.toml", "lock-version='1.0'\npackages=[" + "{}," * 2_000_000 + "]")
write("requirements.txt", "a\n" * 4_000_000)
write("lock.json", '{"format":1,"layers":[{"packages":[' + "{}," * 2_000_000 + "{}]}]}")
os.mkdir("a")
write("a/SKILL.md", "---\nname: a\ndescription: b\nmetadata: {" + "a," * 15_000 + "}\n---\n")
with tarfile.open("skill.tar", "w") as archive: archive.add("a/SKILL.md")
header = b"IHDR" + struct.pack(">IIBBBBB", 60000, 60000, 8, 6, 0, 0, 0)
open("huge.png", "wb").write(b"\x89PNG\r\n\x1a\n\0\0\0\x0d" + header + struct.pack(">I", zlib.crc32(header)))
END`

func badRequests(t *testing.T) []badRequest {
	const items, levels = "over the limit of 200000 items", "over the limit of 100 levels"
	objects, messages := strings.Repeat("{},", 2<<20)+"{}", strings.Repeat("\x1a\x00", 4<<20)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	if _, err := io.WriteString(z, messages); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	lock, _ := json.Marshal([]byte(`{"layers":[{"packages":[` + objects + `]}]}`))
	transfer := rpc.TransferServiceStartTransferProcedure
	tool := func(name, params, want string) badRequest {
		return badRequest{name, "/mcp", jsonType, "", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"run_shell",` + params + `}}`, want}
	}
	return []badRequest{
		badFile("tags.yml", "%TAG"),
		badFile("pylock.toml", "pylock.toml:2: is over the limit of 300000 items"),
		badFile("requirements.txt", "requirements.txt:20001: is over the limit"),
		badFile("lock.json", "lock.json:1: is "+items),
		{"lock", rpc.EnvironmentServiceCreateEnvironmentProcedure, jsonType, "", `{"name":"e","lock":` + string(lock) + `}`, "lock: is " + items},
		{"skill", rpc.SkillServiceDraftSkillProcedure, jsonType, "", `{"path":"skill.tar"}`, "over the limit of 20000 items"},
		{"image", rpc.FileServiceReadFileProcedure, jsonType, "", `{"path":"huge.png","media":true}`, "36 megapixels"},
		{"JSON", transfer, jsonType, "", `{"mappings":[` + objects + `]}`, "mappings: the request is " + items},
		{"protobuf", transfer, "application/proto", "", messages, "mappings: the request is " + items},
		{"gzip", transfer, "application/proto", "gzip", zipped.String(), "mappings: the request is " + items},
		{"trailer", rpc.FileServiceUploadFileProcedure, "application/connect+json", "", "\x02\x00\x00\x20\x00" + objects[:0x2000], "trailer"},
		tool("wide MCP", `"_meta":{"a":[`+objects+`]}`, "params._meta.a: is "+items),
		tool("deep MCP", `"_meta":{"a":`+strings.Repeat("[", 1<<20), levels),
		tool("MCP list in a string", `"arguments":{"command":"true","arguments":"[`+objects[:1<<20]+`"}`, "arguments: is "+items),
	}
}

func TestI10NoInputTakesTheDaemonsMemory(t *testing.T) {
	t.Parallel()
	d := newConfinedDev(t, 512<<20)
	ann, token := d.Agent("ann")
	ann.Prints(t, nil, writeBadInputs, "")
	before := peakMiB(d)
	refuses(d, token, 3, badFile("pyproject.toml", `"invalid_argument","message":"pyproject.toml:2: is over the limit of 100 levels`))
	refuses(d, token, 3, badFile("environment.yml", `"invalid_argument","message":"environment.yml:1: is over the limit of 100000 items`))
	growth := peakMiB(d) - before
	if t.Logf("a deep and a wide file: %d MiB", growth); growth >= 95 {
		t.Error("the daemons grew by 100 MB")
	}
	for _, bad := range badRequests(t) {
		refuses(d, token, 3, bad)
		t.Logf("up to %s: %d MiB", bad.name, peakMiB(d)-before)
	}
	if growth := peakMiB(d) - before; growth > 400 {
		t.Errorf("the daemons grew by %d MiB", growth)
	}
	ann.Prints(t, nil, "echo alive", "alive\n")
}

func TestI10StalledUploadsDelayOnlyTheirSender(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	_, ann := d.Agent("ann")
	_, bob := d.Agent("bob")
	// Two of ann's requests get her whole budget, 64 wait, and the last is refused.
	refusals := make(chan string, 67)
	for range cap(refusals) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(d.Ready.Endpoint, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: skerry\r\nAuthorization: Bearer %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n{",
			rpc.FileServiceWriteFileProcedure, ann, jsonType, 16<<20)
		go func() { refusals <- responseText(conn) }()
	}
	if text := <-refusals; !strings.Contains(text, "large requests in flight") {
		t.Fatalf("the last request: %s", text)
	}
	for token, size := range map[string]int{bob: 1 << 20, ann: 1} {
		if status, text := d.Post(rpc.FileServiceWriteFileProcedure, token, `{"path":"f","text":"`+strings.Repeat("a", size)+`"}`); status != http.StatusOK {
			t.Errorf("a write of %d bytes: %s", size, text)
		}
	}
}

// responseText returns the body of the next response, or the error that ended its reading.
func responseText(conn net.Conn) string {
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Sprintf("%s: %v", res.Status, err)
	}
	return string(body)
}
