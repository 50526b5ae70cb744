package main

import (
	"errors"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/e2e/internal/imagefamily"
)

const (
	hostTorch     = "/opt/skerry-tools/torch"
	hostApptainer = "/opt/skerry-tools/apptainer/bin"
)

// cold writes the images for cold starts, and the SIF.
func (r recipes) cold() error {
	layers, err := r.torch()
	if err != nil {
		return err
	}
	built := make(chan error)
	go func() { built <- r.sif(layers) }()
	err = r.fillers(layers)
	return errors.Join(err, <-built)
}

// torch has layers for Debian, for Python with the native libraries, and for Python's packages.
func (r recipes) torch() (stack, error) {
	log.Print("writing the layers of PyTorch")
	native, modules := tree{}, tree{}
	if err := native.add(venv, hostTorch); err != nil {
		return nil, err
	}
	for name, file := range native {
		if strings.HasPrefix(name, sitePackages+"/") {
			modules[name] = file
			delete(native, name)
		}
	}
	layers, err := r.out.addArchive(debianRoot)
	if err != nil {
		return nil, err
	}
	layers, err = r.out.add(layers, native, checkedByTime)
	if err != nil {
		return nil, err
	}
	return r.out.add(layers, modules, checkedByTime)
}

func (r recipes) fillers(layers stack) error {
	for extra := range imagefamily.MaxExtraGiB + 1 {
		filler, hash := imagefamily.Filler(extra), digest.SHA256.Digester()
		if err := filler.Archive(hash.Hash()); err != nil {
			return err
		}
		blob := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: hash.Digest(), Size: imagefamily.FillerBytes}
		if err := writeJSON(r.out.dir.Filler(blob.Digest), filler); err != nil {
			return err
		}
		layers = append(layers, layer{blob, blob.Digest})
		if err := r.out.tag(imagefamily.Torch(extra), layers); err != nil {
			return err
		}
	}
	return nil
}

// sif converts the layers and the first filler, with Apptainer's default compression.
func (r recipes) sif(layers stack) error {
	log.Print("building the SIF")
	filler, err := os.Create(filepath.Join(string(r.installed), "filler.tar"))
	if err != nil {
		return err
	}
	defer filler.Close()
	if err := imagefamily.Filler(0).Archive(filler); err != nil {
		return err
	}
	args := []string{r.out.dir.SIF()}
	for _, each := range layers {
		args = append(args, r.out.dir.Blob(each.blob.Digest))
	}
	_, err = r.installed.run(`sif=$1; shift; rm -rf root; mkdir root
		for layer in "$@" filler.tar; do tar -xf "$layer" -C root; done
		: >filler.tar
		export PATH="$PATH:`+hostApptainer+`" APPTAINER_TMPDIR="$PWD" APPTAINER_CONFIGDIR="$PWD/config"
		unshare --net apptainer --quiet build --force --disable-cache "$sif" root`, args...)
	return err
}
