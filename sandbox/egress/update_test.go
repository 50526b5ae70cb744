package egress

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestUpdateClosesOnlyWhatItNoLongerAllows(t *testing.T) {
	finish := make(chan struct{})
	server := web(t, func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		select {
		case <-finish:
			_, _ = io.WriteString(w, "the end")
		case <-r.Context().Done():
		}
	})
	_, port, _ := strings.Cut(server, ":")
	private := "private.example:" + port
	f := newFixture(t, nil, map[string][]string{"kept.example": {"198.51.99.7"}, "dropped.example": {"198.51.99.7"}, "new.example": {"198.51.99.7"}, "private.example": {"127.0.0.1"}},
		map[string]string{"198.51.99.7:80": server}, "kept.example", "dropped.example", private, server)
	open := func(host string) io.Reader {
		c := dialUnix(t, f.dir)
		fmt.Fprintf(c, "GET http://%s/ HTTP/1.1\r\nHost: %s\r\n\r\n", host, host)
		r := bufio.NewReader(c)
		if line, err := r.ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 200") {
			t.Fatalf("%s: %q, %v", host, line, err)
		}
		return r
	}
	closed := func(r io.Reader, host string) {
		if rest, err := io.ReadAll(r); os.IsTimeout(err) {
			t.Errorf("%s stays open after %q", host, rest)
		}
		f.log.await(t, "target="+host, "decision=deny", "reason="+reasonNotAllowed)
	}
	dropped, byAddress := open("dropped.example"), open(private)
	f.Update("ex_1", &Policy{Name: "test", Allow: mustRules(t, "kept.example", private, server)})
	closed(dropped, "dropped.example")
	f.Update("ex_1", &Policy{Name: "test", Allow: mustRules(t, "kept.example", private)})
	closed(byAddress, private)

	kept := open("kept.example")
	f.Update("ex_1", &Policy{Name: "test", Allow: mustRules(t, "kept.example", "new.example")})
	f.Update("ex_unknown", &Policy{})
	added := open("new.example")
	wantRefused(t, f.get(t, "http://dropped.example/"), 403, reasonNotAllowed)
	close(finish)
	for _, r := range []io.Reader{kept, added} {
		if rest, _ := io.ReadAll(r); !strings.Contains(string(rest), "the end") {
			t.Errorf("an allowed connection ended with %q", rest)
		}
	}
}

func TestByteCountsStartAgainAfterTheirPeriod(t *testing.T) {
	server := web(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 600)) })
	f := newFixture(t, func(_ *Config, p *Policy) { p.MaxBytesDown, p.BytePeriod = 1000, time.Hour }, nil, nil, server)
	for range 2 {
		if answer := f.get(t, "http://"+server+"/"); !strings.HasPrefix(answer, "HTTP/1.1 200") {
			t.Fatal(answer)
		}
		f.get(t, "http://"+server+"/")
		answer := f.get(t, "http://"+server+"/")
		if wantRefused(t, answer, 429, reasonBytes); !strings.Contains(answer, " until 2") {
			t.Errorf("no time in %q", answer)
		}
		s := f.sessions["ex_1"]
		s.mu.Lock()
		s.counted = s.counted.Add(-time.Hour)
		s.mu.Unlock()
	}
}

func TestIdleSocketsAreCheap(t *testing.T) {
	const sockets, most = 1000, 16 << 10
	f := newFixture(t, nil, nil, nil, "a.example")
	inUse := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	before := inUse()
	for i := range sockets {
		if _, err := f.Open(fmt.Sprint("in_", i), "test", os.Getgid()); err != nil {
			t.Fatal(err)
		}
	}
	each := (inUse() - before) / sockets
	if t.Logf("%d bytes each", each); each > most {
		t.Errorf("an idle socket takes more than %d bytes", most)
	}
}
