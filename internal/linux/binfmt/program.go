package binfmt

import (
	"encoding/binary"
)

// machine describes the ELF files of a 64-bit little-endian architecture.
type machine struct {
	// name is the one that QEMU and uname use.
	name   string
	number uint16
	// exit has the instructions of exit(0).
	exit string
}

var machines = map[string]machine{
	"amd64": {"x86_64", 62, "\xb8\x3c\x00\x00\x00" + "\x31\xff" + "\x0f\x05"},
	"arm64": {"aarch64", 183, "\x00\x00\x80\xd2" + "\xa8\x0b\x80\xd2" + "\x01\x00\x00\xd4"},
}

// QEMU returns the usual name of an architecture's emulator.
func QEMU(architecture string) string { return "qemu-" + machines[architecture].name + "-static" }

// The types of ELF files that are programs.
const typeFixed, typeRelocatable = 2, 3

// headerMask leaves out a header's OS ABI, and the difference between those types.
const headerMask = "\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00\x00\xfe\xff\xff\xff"

// header returns the start of an ELF file, up to its machine.
func header(architecture string, fileType uint16) []byte {
	out := append([]byte("\x7fELF\x02\x01\x01"), make([]byte, 9)...)
	out = binary.LittleEndian.AppendUint16(out, fileType)
	return binary.LittleEndian.AppendUint16(out, machines[architecture].number)
}

// Program returns an executable for an architecture, which only exits with 0.
func Program(architecture string) []byte {
	const address, headerSize, segmentSize, load, readAndExecute, alignment = 0x400000, 64, 56, 1, 5, 0x10000
	code := machines[architecture].exit
	size := uint64(headerSize + segmentSize + len(code))
	out := header(architecture, typeFixed)
	add := func(width int, fields ...uint64) {
		for _, field := range fields {
			out = append(out, binary.LittleEndian.AppendUint64(nil, field)[:width]...)
		}
	}
	add(4, 1)                                             // version
	add(8, address+headerSize+segmentSize, headerSize, 0) // entry point, and the offsets of segments and sections
	add(4, 0)                                             // flags
	add(2, headerSize, segmentSize, 1, 0, 0, 0)           // one segment, and no section
	add(4, load, readAndExecute)
	add(8, 0, address, address, size, size, alignment)
	return append(out, code...)
}
