package cas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
)

const (
	bulkFiles    = 10
	bulkFileSize = 8000
	bulkPack     = 32 << 10
)

// deferAll defers compression under a clock that stands still.
func deferAll(s *Store) *Store {
	now := time.Now()
	s.deferral.now = func() time.Time { return now }
	s.DeferCompression(1 << 40)
	return s
}

// compressible returns n bytes that compress to about a quarter.
func compressible(seed uint64, n int) []byte { return bytes.Repeat(randomBytes(seed, n/4), 4) }

// commitBulk commits files that fill one or two packs and a part of the open one.
func commitBulk(t *testing.T, s *Store, head string, seed uint64) Head {
	t.Helper()
	return commit(t, s, head, snapshot(t, s, bulkDir(t, seed), "").Tree, "bulk")
}

func bulkDir(t *testing.T, seed uint64) string {
	work := memoryDir(t)
	for i := range uint64(bulkFiles) {
		writeFile(t, filepath.Join(work, fmt.Sprint("f", i)), string(compressible(seed*100+i, bulkFileSize)))
	}
	return work
}

func compressAll(t *testing.T, s *Store, pause func()) {
	t.Helper()
	if err := s.Compress(t.Context(), pause); err != nil {
		t.Fatal(err)
	}
	if left := s.Uncompressed(); left != 0 {
		t.Fatalf("%d bytes are left", left)
	}
}

// checkCompressed checks that the store is intact and that its packs, with those in the
// trash, are no larger than so many compressed bulk directories.
func checkCompressed(t *testing.T, s *Store, directories int64) {
	t.Helper()
	if rep := verify(t, s); !rep.OK() {
		t.Errorf("verify: %+v", rep)
	}
	if err := s.writer.Seal(s.writer.Current()); err != nil { // cuts off the zeros
		t.Fatal(err)
	}
	var size int64
	packs, _ := filepath.Glob(s.dir + "/*/*.pack")
	for _, pack := range packs {
		info, err := os.Stat(pack)
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	if most := directories * bulkFiles * bulkFileSize / 3; size > most {
		t.Errorf("the packs have %d bytes, want at most %d", size, most)
	}
}

func reopened(t *testing.T, s *Store) *Store {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return openStore(t, s.dir, Config{MaxPackBytes: bulkPack})
}

func bulkStore(t *testing.T) *Store {
	return openStore(t, memoryDir(t), Config{MaxPackBytes: bulkPack, Workers: 1})
}

func TestCompressionIsImmediateByDefault(t *testing.T) {
	s := bulkStore(t)
	commitBulk(t, s, "ws", 1)
	checkCompressed(t, s, 1)
}

func TestDeferredCompressionResumesAfterARestart(t *testing.T) {
	s := deferAll(bulkStore(t))
	commitBulk(t, s, "ws", 1)
	if _, err := s.PutBytes(t.Context(), compressible(7, 4000)); err != nil {
		t.Fatal(err)
	}
	s = reopened(t, s)
	if got := s.Uncompressed(); got != bulkFiles*bulkFileSize+4000 {
		t.Fatalf("%d bytes wait", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	pauses := 0
	err := s.Compress(ctx, func() {
		pauses++
		if pauses == 8 {
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("an interrupted call returned %v", err)
	}
	s = reopened(t, s)
	compressAll(t, s, nil)
	s = reopened(t, s)
	if got := s.Uncompressed(); got != 0 {
		t.Errorf("%d bytes wait again", got)
	}
	checkCompressed(t, s, 1)
}

func TestWhichWritesAreDeferred(t *testing.T) {
	now := time.Now()
	d := deferral{burst: 100, allowance: 1000, now: func() time.Time { return now }}
	check := func(what string, size int64, want bool) {
		t.Helper()
		if d.admit(size) != want {
			t.Errorf("%s: want %v", what, want)
		}
	}
	check("a small write", 60, false)
	check("the write that exceeds the burst", 60, true)
	now = now.Add(2 * burstPeriod)
	check("a later small write", 60, false)
	check("beyond the allowance", 950, false)
	for range longQueue {
		d.beginAppend()
	}
	check("behind other writers", 200, false)
	d.endAppend(now.Add(-time.Second))
	d.endAppend(now.Add(-time.Second))
	check("after one stall of two writers", 200, true)
	now = now.Add(2 * time.Second)
	d.endAppend(now.Add(-time.Second))
	check("on a slow disk", 200, false)
	now = now.Add(time.Minute)
	check("after the disk has caught up", 200, true)
}

func TestIncompressiblePacksAreExaminedOnceAndStay(t *testing.T) {
	s := deferAll(bulkStore(t))
	for i := range uint64(bulkFiles) {
		if _, err := s.PutBytes(t.Context(), randomBytes(i, bulkFileSize)); err != nil {
			t.Fatal(err)
		}
	}
	collect(t, s, GCOptions{})
	if s.Uncompressed() == 0 {
		t.Fatal("nothing was deferred")
	}
	last := s.writer.Current()
	compressAll(t, s, nil)
	s = reopened(t, s)
	if s.writer.Current() != last || s.Uncompressed() != 0 {
		t.Errorf("last pack %d, was %d; %d bytes wait", s.writer.Current(), last, s.Uncompressed())
	}
}

func TestRawRecordsOfAPeerAreCompressed(t *testing.T) {
	for _, allowance := range []int64{0, bulkFiles * bulkFileSize} {
		s := deferAll(bulkStore(t))
		s.DeferCompression(allowance)
		session, err := s.NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(bulkFiles) {
			content := compressible(i, bulkFileSize)
			h := RecordHeader{object.RecordHeader{Digest: object.DigestOf(content), Size: bulkFileSize, Stored: bulkFileSize}}
			if _, err := session.PutRecord(t.Context(), KindBlob, h, content); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.Uncompressed(); got != allowance {
			t.Errorf("%d bytes wait, want %d", got, allowance)
		}
		compressAll(t, s, nil)
		checkCompressed(t, s, 1)
		session.End()
	}
}

//skerry:test slow
func TestI5CollectionDuringCompression(t *testing.T) {
	for at := 1; at < 24; at += 3 {
		s := deferAll(bulkStore(t))
		commitBulk(t, s, "ws", 1)
		commitBulk(t, s, "ws", 2)
		removeHistory := func() {
			s.touches = newTouches()
			collect(t, s, GCOptions{Keep: keepOne, NoGrace: true, RewriteBelow: 99})
		}
		pauses := 0
		compressAll(t, s, func() {
			pauses++
			if pauses == at {
				removeHistory()
			}
		})
		if pauses < at {
			t.Fatalf("only %d pauses", pauses)
		}
		checkCompressed(t, reopened(t, s), 1)
	}
}

func TestI5CompressionWaitsForAFailedCollection(t *testing.T) {
	var s *Store
	failing := false
	s = openStore(t, memoryDir(t), Config{MaxPackBytes: bulkPack, Workers: 1, mergeByHand: true, faults: func(step string) error {
		if failing && step == "commit meta.db" && s.index.HasDead() {
			return unix.ENOSPC
		}
		return nil
	}})
	commitBulk(t, deferAll(s), "ws", 1)
	commitBulk(t, s, "ws", 2)
	s.touches = newTouches()
	failing = true
	if _, err := s.GC(t.Context(), GCOptions{Keep: keepOne, NoGrace: true}); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	failing = false
	if err := s.Compress(t.Context(), nil); !errors.Is(err, errUnrecordedSweep) {
		t.Error(err)
	}
	s = reopened(t, s)
	compressAll(t, s, nil)
	checkCompressed(t, s, 2)
}

func TestI5ReadersAndWritersDuringCompression(t *testing.T) {
	s := deferAll(bulkStore(t))
	var users sync.WaitGroup
	for seed := range uint64(4) {
		users.Go(func() {
			var all []Digest
			for i := range uint64(bulkFiles) {
				d, err := s.PutBytes(t.Context(), compressible(seed*100+i, bulkFileSize))
				if err != nil {
					t.Error(err)
				}
				all = append(all, d)
				useDuringCompression(t, s, all)
			}
		})
	}
	users.Wait()
	compressAll(t, s, nil)
	checkCompressed(t, s, 4)
}

func useDuringCompression(t *testing.T, s *Store, all []Digest) {
	err := s.ReadStored(t.Context(), all, func(r StoredRecord) error {
		_, err := s.GetBytes(t.Context(), r.Digest)
		return errors.Join(r.Err, err)
	})
	if err != nil {
		t.Error(err)
	}
	if p, err := s.Scrub(t.Context(), ScrubOptions{}); err != nil || p.Damaged > 0 {
		t.Errorf("scrub: %+v, %v", p, err)
	}
	if err := s.Compress(t.Context(), nil); err != nil {
		t.Error(err)
	}
}

func TestCompressionKeepsADamagedPack(t *testing.T) {
	s := deferAll(bulkStore(t))
	commitBulk(t, s, "ws", 1)
	d := DigestOf(compressible(102, bulkFileSize))
	l, _ := s.index.Find(d.sum)
	flipBit(t, onlyPack(t, s.dir, l.Pack), l.Off+100)
	compressAll(t, s, nil)
	if !s.isDamaged(d) {
		t.Error("the damage was not noted")
	}
	if rep := verify(t, s); len(rep.Missing) != 1 || len(rep.LostPacks) != 0 {
		t.Errorf("verify: %+v", rep)
	}
}

func TestCompressionOnAFullDisk(t *testing.T) {
	requireRoot(t)
	disk := t.TempDir()
	if err := unix.Mount("none", disk, "tmpfs", 0, "size=1m"); err != nil {
		missing(t, fmt.Sprintf("cannot mount here: %v", err))
	}
	t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
	s := deferAll(openStore(t, disk, Config{MaxPackBytes: bulkPack, Workers: 1}))
	commitBulk(t, s, "ws", 1)
	if err := s.Compress(t.Context(), nil); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("compression on a full disk: %v", err)
	}
	commitBulk(t, s, "ws", 2)
	if err := unix.Mount("none", disk, "tmpfs", unix.MS_REMOUNT, "size=32m"); err != nil {
		t.Fatal(err)
	}
	compressAll(t, s, nil)
	checkCompressed(t, s, 2)
}
