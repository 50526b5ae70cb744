package ondemand

import (
	"encoding/binary"
	"errors"
	"io"
	"strings"
)

// MaxRead is the highest Request.Length.
const MaxRead = 1 << 20

// The first byte of a response. Exactly the requested bytes follow Served.
const (
	Served byte = iota
	Failed
)

// requestVersion starts each request. A daemon also serves the sandboxes of earlier releases.
const requestVersion = 1

// Request asks the daemon for a part of a file. A connection carries one at a time.
type Request struct {
	Image, Agent string
	// Family is empty for a sandbox that Skerry 0.6 has started.
	Family string
	Range
}

// Range is inside a file, and is not empty.
type Range struct {
	Content
	// File is Attributes.File.
	File           uint32
	Offset, Length int64
}

// familyMark separates the family from the agent. A daemon of Skerry 0.6 takes both for the agent, and serves the request.
const familyMark = "\x00"

// requestHeader precedes the names of the image and the agent.
type requestHeader struct {
	Version, ImageBytes, AgentBytes uint16
	Range                           Range
}

// Encode returns the request's bytes.
func (r Request) Encode() []byte {
	if r.Family != "" {
		r.Agent += familyMark + r.Family
	}
	h := requestHeader{requestVersion, uint16(len(r.Image)), uint16(len(r.Agent)), r.Range}
	out, _ := binary.Append(nil, binary.LittleEndian, h) // all fields have a fixed size
	return append(out, r.Image+r.Agent...)
}

// ReadRequest reads and checks the next request.
func ReadRequest(from io.Reader) (Request, error) {
	var h requestHeader
	if err := binary.Read(from, binary.LittleEndian, &h); err != nil {
		return Request{}, err
	}
	r := h.Range
	if h.Version != requestVersion || r.Length <= 0 || r.Length > min(MaxRead, r.Size) || r.Offset < 0 || r.Offset > r.Size-r.Length {
		return Request{}, errors.New("not a request for a part of a file")
	}
	names := make([]byte, int(h.ImageBytes)+int(h.AgentBytes))
	_, err := io.ReadFull(from, names)
	agent, family, _ := strings.Cut(string(names[h.ImageBytes:]), familyMark)
	return Request{Image: string(names[:h.ImageBytes]), Agent: agent, Family: family, Range: r}, err
}
