// Package snapshotfile defines the header of a saved cluster state: a magic line and a
// length-delimited SnapshotInfo. The data follows it.
package snapshotfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
)

const magic = "skerry-snapshot-1\n"

// WriteHeader starts a file.
func WriteHeader(out io.Writer, info proto.Message) error {
	if _, err := io.WriteString(out, magic); err != nil {
		return err
	}
	_, err := protodelim.MarshalTo(out, info)
	return err
}

// ReadHeader fills info and leaves in at the start of the data.
func ReadHeader(in *bufio.Reader, info proto.Message) error {
	start := make([]byte, len(magic))
	if _, err := io.ReadFull(in, start); err != nil || string(start) != magic {
		return errors.New("is not a snapshot from \"skerry cluster snapshot\"")
	}
	if err := (protodelim.UnmarshalOptions{MaxSize: 64 << 10}).UnmarshalFrom(in, info); err != nil {
		return fmt.Errorf("its header is damaged: %w", err)
	}
	return nil
}
