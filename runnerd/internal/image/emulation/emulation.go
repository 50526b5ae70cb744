// Package emulation finds out which other architectures a runner can run, and with which emulator.
// A runner offers one only after a program of that architecture has run there.
package emulation

import (
	"fmt"
	"os"
	"runtime"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/proto/problem"
)

// Emulator is the result of a probe.
type Emulator struct {
	Architecture string `json:"architecture"`
	Program      string `json:"program,omitempty"`
	// OnHost says that the host has registered it. Otherwise each sandbox does.
	OnHost bool `json:"onHost,omitempty"`
	// Problem is empty if it works.
	Problem string `json:"problem,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

func (e Emulator) String() string {
	switch name := platform.Name(e.Architecture); {
	case e.Problem != "":
		return fmt.Sprintf("%s is not emulated: %s; %s", name, e.Problem, e.Remedy)
	case e.OnHost:
		return fmt.Sprintf("%s is emulated by %s, which the host has registered", name, e.Program)
	default:
		return fmt.Sprintf("%s is emulated by %s, which each sandbox registers for itself", name, e.Program)
	}
}

// Set has the emulators that the operator has asked for. The zero value runs only the host's architecture.
type Set []Emulator

// Offered returns the architectures whose emulator works.
func (s Set) Offered() (architectures []string) {
	for _, e := range s {
		if e.Problem == "" {
			architectures = append(architectures, e.Architecture)
		}
	}
	return architectures
}

// Runs returns the host's architecture, followed by Offered.
func (s Set) Runs() []string { return append([]string{runtime.GOARCH}, s.Offered()...) }

// Foreign returns "" for the host's architecture, and otherwise its argument.
func Foreign(architecture string) string {
	if architecture == runtime.GOARCH {
		return ""
	}
	return architecture
}

// Handler returns what a sandbox must register to run an architecture. It is nil if the sandbox needs nothing.
func (s Set) Handler(architecture string) (*binfmt.Handler, error) {
	if Foreign(architecture) == "" {
		return nil, nil
	}
	i := slices.IndexFunc(s, func(e Emulator) bool { return e.Architecture == architecture && e.Problem == "" })
	if i < 0 {
		return nil, Refusal(platform.Name(architecture))
	}
	if !s[i].OnHost {
		return &binfmt.Handler{Architecture: architecture, Emulator: s[i].Program}, nil
	}
	if _, err := binfmt.Find(os.DirFS(binfmt.HostDir), architecture); err != nil {
		return nil, fmt.Errorf("the emulator for %s is gone: %w", architecture, err)
	}
	return nil, nil
}

// Refusal is the error for an image whose platforms the runner does not run.
func Refusal(platforms string) error {
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported,
		"use an image for linux/"+runtime.GOARCH+" or another runner, or ask the operator about images.emulate",
		"the image is for %.200q, but this runner is linux/%s", platforms, runtime.GOARCH)
}
