// Generate writes the images of package imagefamily to a directory, unless it has them.
// It downloads packages from the host's package sources, with the tools that
// "deploy/scripts/setup.sh images" installs.
//
//	go run ./e2e/internal/imagefamily/generate DIR
package main

import (
	"log"
	"os"
	"path/filepath"

	"skerry.internal/e2e/internal/imagefamily"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: generate DIR")
	}
	dir, err := filepath.Abs(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if _, err := imagefamily.Open(imagefamily.Dir(dir)); err == nil {
		return
	}
	if err := generate(dir); err != nil {
		log.Fatal(err)
	}
}

// generate keeps the installed packages after a failure, for the next attempt.
func generate(dir string) error {
	installed := packages(filepath.Join(dir, "installed-packages"))
	out, err := newLayout(imagefamily.Dir(dir), string(installed))
	if err != nil {
		return err
	}
	if err := (recipes{installed, out}).all(); err != nil {
		return err
	}
	if err := out.finish(); err != nil {
		return err
	}
	return os.RemoveAll(string(installed))
}
