package loan

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/ondemand"
)

// hanging serves the image "hangs" when its context ends, and any other after a second.
func hanging(ctx context.Context, r ondemand.Request) ([][]byte, error) {
	if r.Image == "hangs" {
		<-ctx.Done()
	}
	time.Sleep(time.Second) // virtual time, and long enough for the connection to be watched
	return [][]byte{{'x'}}, nil
}

func stored(_ context.Context, r ondemand.Request) ([][]byte, error) {
	if r.Image != "stored" {
		return nil, ErrNoLender
	}
	return [][]byte{{'x'}}, nil
}

func connect(t *testing.T) net.Conn {
	server, daemon := net.Pipe()
	go (&Socket{Read: hanging, Stored: stored}).serve(t.Context(), daemon)
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Minute) // virtual time, in which its read ends
	})
	return server
}

func ask(t *testing.T, conn net.Conn, image, agent, family string) net.Conn {
	r := ondemand.Request{Image: image, Agent: agent, Family: family, Range: ondemand.Range{Content: ondemand.Content{Size: 1}, Length: 1}}
	if _, err := conn.Write(r.Encode()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return conn
}

func response(conn net.Conn) error {
	_, err := io.ReadFull(conn, make([]byte, 2))
	return err
}

func TestI10AClosedConnectionCancelsItsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := connect(t)
		for range 3 {
			if err := response(ask(t, conn, "slow", "ann", "")); err != nil {
				t.Fatal(err)
			}
		}
		ask(t, conn, "hangs", "ann", "")
		time.Sleep(time.Hour) // virtual time
		before := reads.Held()
		conn.Close()
		time.Sleep(time.Minute) // virtual time
		if before != 1 || reads.Held() != 0 {
			t.Errorf("%d reads before the close, and %d after it", before, reads.Held())
		}
	})
}

func TestI10AFamilyCannotTakeAllReads(t *testing.T) {
	defer func(all *decodelimit.Budget) { reads = all }(reads)
	reads = decodelimit.NewSharedBudget(16)
	synctest.Test(t, func(t *testing.T) {
		for range 14 {
			ask(t, connect(t), "hangs", "ann", "")
		}
		if err := response(ask(t, connect(t), "slow", "child", "ann")); !errors.Is(err, io.EOF) {
			t.Errorf("the family's next read: %v", err)
		}
		if err := response(ask(t, connect(t), "stored", "child", "ann")); err != nil {
			t.Errorf("its read of a stored file: %v", err)
		}
		if err := response(ask(t, connect(t), "slow", "bob", "bob")); err != nil {
			t.Errorf("another family's read: %v", err)
		}
	})
}

func TestI10AFamilyCannotKeepAllLayouts(t *testing.T) {
	const files = 100
	root := &ondemand.Node{Attributes: ondemand.Attributes{Mode: unix.S_IFDIR}}
	index, err := ondemand.ParseIndex(ondemand.Encode(root, make([]ondemand.Content, files)))
	if err != nil {
		t.Fatal(err)
	}
	all := layouts
	layouts = decodelimit.NewSharedBudget(8 * files * layoutBytes)
	kept := map[string]int{}
	t.Cleanup(func() {
		if held := layouts.Held(); held != 0 {
			t.Errorf("%d bytes are held after Close", held)
		}
		layouts = all
	})
	for _, family := range []string{"ann", "bob"} {
		for range 10 {
			m := NewImage(t.Context(), &Config{})
			t.Cleanup(m.Close)
			m.ChargeTo(family)
			m.SetIndex(index)
			kept[family] += int(m.layout.Load().files.Count()) / files
		}
	}
	if kept["ann"] != 7 || kept["bob"] != 1 {
		t.Errorf("the layouts are %v", kept)
	}
}
