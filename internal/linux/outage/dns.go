package outage

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
)

// The supervisor cannot import a DNS library, and needs only one question and two types of record.
const (
	headerSize = 12
	typeA      = 1
	typePTR    = 12
	classIN    = 1

	codeSuccess   = 0
	codeNameError = 3
	codeRefused   = 5

	// maxRecords and recordTTL are the gateway's.
	maxRecords = 14
	recordTTL  = 5
)

// question is a parsed query.
type question struct {
	// name is in lower case, and has no final dot.
	name    string
	kind    uint16
	recurse bool
	// raw is the header and the question.
	raw []byte
}

// parseQuestion returns false unless the message is an ordinary query.
func parseQuestion(query []byte) (q question, ok bool) {
	const responseAndOpcode, maxLabel, maxName = 0xf8, 63, 255
	if len(query) < headerSize || query[2]&responseAndOpcode != 0 || binary.BigEndian.Uint16(query[4:]) != 1 {
		return q, false
	}
	var labels []string
	at := headerSize
	for at < len(query) && query[at] != 0 {
		end := at + 1 + int(query[at])
		if query[at] > maxLabel || end > len(query) || end-headerSize >= maxName {
			return q, false
		}
		labels, at = append(labels, string(query[at+1:end])), end
	}
	if at+5 > len(query) || binary.BigEndian.Uint16(query[at+3:]) != classIN {
		return q, false
	}
	name := strings.ToLower(strings.Join(labels, "."))
	return question{name: name, kind: binary.BigEndian.Uint16(query[at+1:]), recurse: query[2]&1 != 0, raw: query[:at+5]}, true
}

// respond takes the data of records of the question's type.
func (q question) respond(code byte, records ...[]byte) []byte {
	const isResponse, canRecurse, nameOfQuestion = 0x80, 0x80, 0xc000 | headerSize
	records = records[:min(len(records), maxRecords)]
	m := slices.Clone(q.raw)
	m[2], m[3] = isResponse|m[2]&1, canRecurse|code
	clear(m[6:headerSize])
	m[7] = byte(len(records))
	for _, data := range records {
		for _, field := range []uint16{nameOfQuestion, q.kind, classIN, 0, recordTTL, uint16(len(data))} {
			m = binary.BigEndian.AppendUint16(m, field)
		}
		m = append(m, data...)
	}
	return m
}

// respondWith gives other types than A no record.
func (q question) respondWith(addresses ...netip.Addr) []byte {
	var records [][]byte
	for _, address := range addresses {
		if q.kind == typeA {
			records = append(records, address.AsSlice())
		}
	}
	return q.respond(codeSuccess, records...)
}

// reversed returns the address that a PTR query names, or the zero value.
func (q question) reversed() netip.Addr {
	labels := strings.Split(strings.TrimSuffix(q.name, ".in-addr.arpa"), ".")
	slices.Reverse(labels)
	address, _ := netip.ParseAddr(strings.Join(labels, "."))
	return address
}

func encodeName(name string) (data []byte) {
	for label := range strings.SplitSeq(name, ".") {
		data = append(append(data, byte(len(label))), label...)
	}
	return append(data, 0)
}
