package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// transfers measures what it takes to bring a tree of which the receiver has
// an older state up to date: by a pull between two stores, and by rsync
// between two trees. The pull ends durable in the receiver's store; rsync
// ends in files that are not synced. So the whole way, snapshot, pull and
// restore, stands there too.
func (b *bench) transfers(ctx context.Context) error {
	links := []*link{loopback()}
	if l, err := delayed(ctx); err == nil {
		links = append(links, l)
		defer l.teardown()
	} else {
		fmt.Fprintln(os.Stderr, "left out, the link of 20 ms:", err)
	}
	t := &transfer{bench: b, times: make(map[series][]float64)}
	if _, err := t.cas(ctx, nil, "keygen", "key"); err != nil {
		return err
	}
	for i, l := range links {
		if err := t.first(ctx, i, l); err != nil {
			return err
		}
	}
	for round := range b.rounds {
		if err := b.editPart(uint64(round)); err != nil {
			return err
		}
		for i, l := range links {
			if err := t.again(ctx, round, i, l); err != nil {
				return err
			}
		}
	}
	return t.print()
}

// series is one row of the table.
type series struct{ what, link, tool string }

type transfer struct {
	bench *bench
	times map[series][]float64
	order []series
	tree  string
}

func (t *transfer) note(what string, l *link, tool string, start time.Time) {
	key := series{what, l.name, tool}
	if t.times[key] == nil {
		t.order = append(t.order, key)
	}
	took := time.Since(start).Seconds()
	t.times[key] = append(t.times[key], took)
	fmt.Fprintf(os.Stderr, "%s, %s, by %s: %.3f s\n", what, l.name, tool, took)
}

// cas runs a store command and decodes what it prints.
func (t *transfer) cas(ctx context.Context, prefix []string, args ...string) (map[string]any, error) {
	cmd := t.bench.command(ctx, prefix, append([]string{t.bench.runnerd, "cas", "--json"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%q: %w", cmd.Args, err)
	}
	var v map[string]any
	return v, json.Unmarshal(out, &v)
}

func (t *transfer) snapshot(ctx context.Context) error {
	r, err := t.cas(ctx, nil, "snapshot", "tree", "--store", "a")
	if err == nil {
		t.tree, _ = r["digest"].(string)
	}
	return err
}

// first fills the receivers.
func (t *transfer) first(ctx context.Context, i int, l *link) error {
	if err := t.snapshot(ctx); err != nil {
		return err
	}
	if err := t.pull(ctx, "everything", i, l); err != nil {
		return err
	}
	return t.rsync(ctx, "everything", i, l)
}

// again brings them up to date.
func (t *transfer) again(ctx context.Context, round, i int, l *link) error {
	start := time.Now()
	if err := t.snapshot(ctx); err != nil {
		return err
	}
	if i == 0 {
		t.note("snapshot, 1 % changed", l, "skerry", start)
	}
	if err := t.pull(ctx, "1 % changed", i, l); err != nil {
		return err
	}
	if err := t.rsync(ctx, "1 % changed", i, l); err != nil {
		return err
	}
	if err := t.bench.sync(ctx); err != nil {
		return err
	}
	start = time.Now()
	_, err := t.cas(ctx, nil, "restore", t.tree, fmt.Sprintf("out%d-%d", i, round), "--store", fmt.Sprint("b", i))
	t.note("restore of all of it, durable", l, "skerry", start)
	return err
}

// stop ends a process that serves until it is interrupted.
func stop(server *exec.Cmd) {
	_ = server.Process.Signal(os.Interrupt)
	_ = server.Wait()
}

func (t *transfer) pull(ctx context.Context, what string, i int, l *link) error {
	if _, err := os.Stat(t.bench.path("cert.pem")); errors.Is(err, os.ErrNotExist) && l.tls {
		if err := certify(l.host, t.bench.path("cert.pem"), t.bench.path("tls.pem")); err != nil {
			return err
		}
	}
	grant, err := t.cas(ctx, nil, "grant", "--key", "key", "--tree", t.tree, "--for", "bench")
	if err != nil {
		return err
	}
	token, _ := grant["grant"].(string)
	if err := os.WriteFile(t.bench.path("grant"), []byte(token), 0o600); err != nil {
		return err
	}
	if err := t.bench.sync(ctx); err != nil {
		return err
	}
	server, url, err := t.serve(ctx, l)
	if err != nil {
		return err
	}
	defer stop(server)
	args := []string{"pull", "--from", url, "--grant", "@grant", "--store", fmt.Sprint("b", i), "--pin", "bench"}
	if l.tls {
		args = append(args, "--tls-ca", "cert.pem")
	}
	start := time.Now()
	r, err := t.cas(ctx, l.out, args...)
	if err == nil {
		t.note(what, l, "skerry pull", start)
		fmt.Fprintf(os.Stderr, "  %v bytes, %v directories, %v blobs\n", r["bytes"], r["directories"], r["blobs"])
	}
	return err
}

func (t *transfer) serve(ctx context.Context, l *link) (*exec.Cmd, string, error) {
	cmd := t.bench.command(ctx, l.in, t.bench.runnerd, "cas", "--json", "serve", "--store", "a", "--listen", l.host+":0", "--grant-key", "key.pub")
	if l.tls {
		cmd.Args = append(cmd.Args, "--tls-cert", "cert.pem", "--tls-key", "tls.pem")
	}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, "", err
	}
	if err := cmd.Start(); err != nil {
		return nil, "", err
	}
	var ready struct{ URL string }
	if err := json.NewDecoder(out).Decode(&ready); err != nil {
		stop(cmd)
		return nil, "", fmt.Errorf("%q said nothing: %w", cmd.Args, err)
	}
	return cmd, ready.URL, nil
}

// rsync measures rsync -a from a daemon.
func (t *transfer) rsync(ctx context.Context, what string, i int, l *link) error {
	if _, err := exec.LookPath("rsync"); err != nil {
		fmt.Fprintln(os.Stderr, "not installed: rsync")
		return nil
	}
	const port = "18730"
	config := fmt.Sprintf("use chroot = no\nport = %s\naddress = %s\n[tree]\npath = %s\nread only = yes\nuid = %d\ngid = %d\n",
		port, l.host, t.bench.path("tree"), os.Getuid(), os.Getgid())
	if err := os.WriteFile(t.bench.path("rsyncd.conf"), []byte(config), 0o600); err != nil {
		return err
	}
	server := t.bench.command(ctx, l.in, "rsync", "--daemon", "--no-detach", "--config=rsyncd.conf")
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		return err
	}
	defer stop(server)
	if err := errors.Join(t.listens(ctx, l, port), t.bench.sync(ctx)); err != nil {
		return err
	}
	cmd := t.bench.command(ctx, l.out, "rsync", "-a", fmt.Sprintf("rsync://%s:%s/tree/", l.host, port), fmt.Sprint("rsync", i))
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%q: %w: %s", cmd.Args, err, out)
	}
	t.note(what, l, "rsync -a", start)
	err := t.bench.sync(ctx)
	t.note(what+", synced", l, "rsync -a", start)
	return err
}

// listens waits until a daemon of l accepts connections.
func (t *transfer) listens(ctx context.Context, l *link, port string) error {
	cmd := t.bench.command(ctx, l.out, "bash", "-c", fmt.Sprintf("for i in $(seq 100); do (exec 3<>/dev/tcp/%s/%s) 2>/dev/null && exit 0; sleep 0.05; done; exit 1", l.host, port))
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("nothing listens on %s:%s: %w", l.host, port, err)
	}
	return nil
}

// editPart writes other bytes into every hundredth file, beginning elsewhere
// each round.
func (b *bench) editPart(round uint64) error {
	r := rand.New(rand.NewPCG(11, round))
	for i := int(round*37) % 100; i < b.files; i += 100 {
		name := b.file(i)
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		content := make([]byte, max(1, info.Size()))
		words(r, content)
		if err := os.WriteFile(name, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// print writes medians, and the ratio of the pull's to rsync's.
func (t *transfer) print() error {
	fmt.Print("budget: 0.3 x rsync after a small change\n\n")
	median := func(key series) float64 {
		all := slices.Sorted(slices.Values(t.times[key]))
		if len(all) == 0 {
			return 0
		}
		return all[len(all)/2]
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 1, ' ', 0)
	fmt.Fprintln(w, "| what\t| link\t| tool\t| seconds\t| pull / tool\t|")
	fmt.Fprintln(w, "|---\t|---\t|---\t|---\t|---\t|")
	for _, key := range t.order {
		ratio, own := "", median(key)
		if key.tool == "rsync -a" {
			ratio = fmt.Sprintf("%.2f", median(series{strings.TrimSuffix(key.what, ", synced"), key.link, "skerry pull"})/own)
		}
		fmt.Fprintf(w, "| %s\t| %s\t| %s\t| %.2f\t| %s\t|\n", key.what, key.link, key.tool, own, ratio)
	}
	return w.Flush()
}
