// Package binfmt lets the kernel start the programs of another architecture with an emulator.
//
// Since Linux 6.7, a user namespace can have its own binfmt_misc. Each emulated sandbox gets one, so
// no two share a registration. It lasts as long as its mount, which is in no mount table: only the
// sandbox's supervisor has a descriptor of it. The sandbox therefore cannot reach it, and a restart
// of the daemon does not affect it.
//
// The registration lacks the flag C. QEMU takes options from variables, so with that flag any user of
// the sandbox could become the owner of a set-id program.
package binfmt
