package sandbox

import (
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
	"skerry.internal/sandbox/supervisor"
)

// sudoFiles returns the files of package sudo for a writable root.
func (p Policy) sudoFiles() ([]supervisor.LayoutFile, error) {
	config, err1 := json.Marshal(sudo.Config{User: p.SudoUser, KeepGroups: p.needsHostGroups(), OneID: p.oneID(), Owner: p.bindOwner(),
		NoNewPrivileges: p.Profile.NoNewPrivileges})
	program, err2 := interpretedBy(InitPath)
	mode := uint32(0o755)
	if p.SudoUser != "" {
		mode = 0o4755
	}
	files := []supervisor.LayoutFile{{Path: sudo.ConfigFile, Mode: 0o644, Data: config}, {Path: sudo.Program, Mode: mode, Data: program}}
	if owner := p.bindOwner(); owner != nil {
		files = append(files, supervisor.LayoutFile{Path: passwd.FurtherIDsFile, Mode: 0o644, Data: fmt.Appendln(nil, owner.UID, owner.GID)})
	}
	return files, errors.Join(err1, err2)
}

// sudoRules gives the sudo user the same rights with the image's sudo.
func (p Policy) sudoRules() string {
	if p.SudoUser == "" {
		return ""
	}
	rules := fmt.Sprintf("%q ALL=(ALL:ALL) NOPASSWD: ALL\n", p.SudoUser)
	if p.needsHostGroups() {
		rules += "Defaults preserve_groups\n"
	}
	return rules
}

// interpretedBy returns an ELF program without code that names a static program as its loader, so
// the kernel runs that one. Unlike a script it can be set-uid, and unlike a copy it takes no memory.
func interpretedBy(program string) ([]byte, error) {
	const headerSize, segmentSize, size = 64, 56, 64 + 2*56
	name := program + "\x00"
	headers, err := binary.Append(nil, binary.LittleEndian, struct {
		elf.Header64
		Loader, Memory elf.Prog64
	}{
		elf.Header64{
			Ident:   [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
			Machine: uint16(map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH]),
			Type:    uint16(elf.ET_DYN), Version: uint32(elf.EV_CURRENT), Ehsize: headerSize, Phoff: headerSize, Phentsize: segmentSize, Phnum: 2,
		},
		elf.Prog64{Type: uint32(elf.PT_INTERP), Off: size, Filesz: uint64(len(name))},
		elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R), Filesz: size, Memsz: size},
	})
	return append(headers, name...), err
}
