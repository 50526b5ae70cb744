// Generate writes the images of package imagefamily to a directory, unless it has them.
// It downloads packages from the host's package sources, with the tools that
// "deploy/scripts/setup.sh images" installs.
//
//	go run ./e2e/internal/imagefamily/generate [-cold] DIR
package main

import (
	"flag"
	"log"
	"os"
	"path/filepath"

	"skerry.internal/e2e/internal/imagefamily"
)

func main() {
	cold := flag.Bool("cold", false, "write the images for cold starts instead of the family")
	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: generate [-cold] DIR")
	}
	dir, err := filepath.Abs(flag.Arg(0))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := imagefamily.Open(imagefamily.Dir(dir)); err == nil {
		return
	}
	images := recipes.all
	if *cold {
		images = recipes.cold
	}
	if err := generate(dir, images); err != nil {
		log.Fatal(err)
	}
}

// generate keeps the installed packages after a failure, for the next attempt.
func generate(dir string, images func(recipes) error) error {
	installed := packages(filepath.Join(dir, "installed-packages"))
	out, err := newLayout(imagefamily.Dir(dir), string(installed))
	if err != nil {
		return err
	}
	if err := images(recipes{installed, out}); err != nil {
		return err
	}
	if err := out.finish(); err != nil {
		return err
	}
	return os.RemoveAll(string(installed))
}
