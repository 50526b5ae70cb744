package main

import (
	"fmt"
	"os"
	"time"
)

const progressInterval = 10 * time.Second

// withProgress runs a build, and reports periodically how many binaries it has written.
func withProgress(binaries []binary, build func() error) error {
	began := time.Now()
	done := make(chan error)
	go func() { done <- build() }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(progressInterval):
			fmt.Printf("compiling tests: %d of %d packages after %.0f s\n", writtenSince(binaries, began), len(binaries), time.Since(began).Seconds())
		}
	}
}

func writtenSince(binaries []binary, since time.Time) (count int) {
	for _, b := range binaries {
		info, err := os.Stat(b.file)
		if err == nil && info.ModTime().After(since) {
			count++
		}
	}
	return count
}
