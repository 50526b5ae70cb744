package serverproof

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"skerry.internal/internal/base/clientfile"
)

// Identity is a server's key and its self-signed certificate.
type Identity struct{ pair tls.Certificate }

// LoadIdentity reads an identity, or creates its file. Clients that keep running trust it after a restart.
func LoadIdentity(file string) (Identity, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = createIdentity(file)
	}
	if err != nil {
		return Identity{}, err
	}
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return Identity{}, fmt.Errorf("%s is damaged: %w; delete it to get a new one", file, err)
	}
	return Identity{pair}, nil
}

func createIdentity(file string) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "skerry dev"}, NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	text := append(encodeCertificate(certificate), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	return text, clientfile.WriteSecret(file, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

// Certificate returns what clients need, as PEM. It is no secret.
func (i Identity) Certificate() string { return string(encodeCertificate(i.pair.Certificate[0])) }

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
