package consensus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// sumMagic begins what each stored entry has in Extensions, which nothing else
// uses and which never leaves this member: a checksum (CRC-32C) of the entry
// follows. Entries of versions before it have no Extensions at all.
const sumMagic = "SKC1"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf covers all that an entry says.
func sumOf(entry *raft.Log) []byte {
	var head [17]byte
	binary.LittleEndian.PutUint64(head[:], entry.Index)
	binary.LittleEndian.PutUint64(head[8:], entry.Term)
	head[16] = byte(entry.Type)
	sum := crc32.Update(crc32.Update(0, castagnoli, head[:]), castagnoli, entry.Data)
	return binary.LittleEndian.AppendUint32([]byte(sumMagic), sum)
}

// checkEntry compares an entry as it was stored with its checksum.
func checkEntry(entry *raft.Log) error {
	if len(entry.Extensions) == 0 || bytes.Equal(entry.Extensions, sumOf(entry)) {
		return nil
	}
	return fmt.Errorf("entry %d has a wrong checksum", entry.Index)
}

// checkStored decodes and checks an entry as it lies in the file under its index.
func checkStored(key, value []byte) error {
	if len(key) != 8 {
		return fmt.Errorf("an entry has an index of %d bytes", len(key))
	}
	var entry raft.Log
	if err := codec.NewDecoderBytes(value, &codec.MsgpackHandle{}).Decode(&entry); err != nil {
		return fmt.Errorf("entry %d can't be read: %w", binary.BigEndian.Uint64(key), err)
	}
	if entry.Index != binary.BigEndian.Uint64(key) {
		return fmt.Errorf("entry %d is stored at index %d", entry.Index, binary.BigEndian.Uint64(key))
	}
	return checkEntry(&entry)
}

// logStore stores entries with checksums and deletes them a few at a time.
type logStore struct {
	raft.LogStore
	path string
}

// GetLog implements raft.LogStore.
func (l logStore) GetLog(index uint64, entry *raft.Log) error {
	if err := l.LogStore.GetLog(index, entry); err != nil {
		return err
	}
	if err := checkEntry(entry); err != nil {
		return damagedLog(l.path, err)
	}
	entry.Extensions = nil
	return nil
}

// StoreLog implements raft.LogStore.
func (l logStore) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. The entries go to the followers at the same
// time: what is stored are copies.
func (l logStore) StoreLogs(entries []*raft.Log) error {
	summed := make([]*raft.Log, len(entries))
	for i, entry := range entries {
		// A leader of an older version sends what it found in a newer one's file.
		if err := checkEntry(entry); err != nil {
			return fmt.Errorf("store log: %w", err)
		}
		own := *entry
		own.Extensions = sumOf(entry)
		summed[i] = &own
	}
	return l.LogStore.StoreLogs(summed)
}

// deletedAtOnce bounds the entries of one transaction, for which each write waits:
// a compaction deletes tens of thousands.
const deletedAtOnce = 512

// DeleteRange implements raft.LogStore. What a crash leaves has no hole: the old
// end of the log is deleted from its beginning on, the new one from its end.
func (l logStore) DeleteRange(first, last uint64) error {
	begin, err := l.FirstIndex()
	if err != nil {
		return err
	}
	end, err := l.LastIndex()
	if err != nil || begin == 0 {
		return err
	}
	first, last = max(first, begin), min(last, end)
	if first == begin {
		for ; first+deletedAtOnce <= last; first += deletedAtOnce {
			if err := l.LogStore.DeleteRange(first, first+deletedAtOnce-1); err != nil {
				return err
			}
		}
	} else {
		for ; first+deletedAtOnce <= last; last -= deletedAtOnce {
			if err := l.LogStore.DeleteRange(last-deletedAtOnce+1, last); err != nil {
				return err
			}
		}
	}
	if first > last {
		return nil
	}
	return l.LogStore.DeleteRange(first, last)
}
