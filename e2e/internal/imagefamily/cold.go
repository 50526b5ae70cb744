package imagefamily

import (
	"archive/tar"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/opencontainers/go-digest"
)

// MaxExtraGiB is the largest argument of Torch.
const MaxExtraGiB = 10

// Torch returns the tag of an image for cold starts. Torch(0) has Debian, PyTorch and one
// [Filler]. Each further image adds a Filler to the one before it.
func Torch(extraGiB int) string { return fmt.Sprint("torch-plus-", extraGiB) }

// SIF is the path of Torch(0) in Apptainer's format.
func (d Dir) SIF() string { return filepath.Join(string(d), "torch.sif") }

// Filler is the path of a layer's [Filler], in JSON. Such a layer has no blob.
func (d Dir) Filler(layer digest.Digest) string { return d.Blob(layer) + ".filler" }

// Filler is the seed of an uncompressed layer with 1 GiB of incompressible files in /opt.
type Filler byte

const (
	fillerFiles     = 64
	fillerFileBytes = 16 << 20
	tarBlock        = 512
	// FillerBytes is the size of a Filler's archive.
	FillerBytes = fillerFiles*(tarBlock+fillerFileBytes) + 2*tarBlock
)

// Archive writes the layer. Equal seeds give equal bytes.
func (f Filler) Archive(out io.Writer) error {
	key := [16]byte{byte(f)}
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return err
	}
	stream := cipher.NewCTR(block, make([]byte, aes.BlockSize))
	archive := tar.NewWriter(out)
	data := make([]byte, fillerFileBytes)
	for i := range fillerFiles {
		header := &tar.Header{Name: fmt.Sprintf("opt/unused-%02d-%02d", f, i), Mode: 0o644, Size: fillerFileBytes, ModTime: time.Unix(1.73e9, 0)}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		stream.XORKeyStream(data, data)
		if _, err := archive.Write(data); err != nil {
			return err
		}
	}
	return archive.Close()
}
