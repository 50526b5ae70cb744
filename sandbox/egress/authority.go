package egress

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/atomicfile"
)

const (
	// keyFile is in Config.Dir, beside the sandboxes' directories.
	keyFile = ".ca.key"
	// clockSkew lets certificates survive a clock that is set back.
	clockSkew = 24 * time.Hour
)

// authority signs for the hosts whose TLS the gateway terminates. The runner has one key, and
// each sandbox gets its own CA certificate for it, constrained to its policy's hosts. These
// certificates have the same subject, so a command that joins another's proxy can verify too.
type authority struct {
	path string

	mu  sync.Mutex
	key *ecdsa.PrivateKey
}

// signer creates the key on first use. It replaces a damaged one, which nothing can use.
func (a *authority) signer() (*ecdsa.PrivateKey, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.key != nil {
		return a.key, nil
	}
	der, err := os.ReadFile(a.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	key, err := x509.ParseECPrivateKey(der)
	if err != nil {
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return nil, err
		}
		if der, err = x509.MarshalECPrivateKey(key); err != nil {
			return nil, err
		}
		if err := atomicfile.Write(a.path, der, 0o600); err != nil {
			return nil, err
		}
	}
	a.key = key
	return key, nil
}

// constrained returns a CA certificate in PEM that is valid only for the rules' hosts and their subdomains.
func (a *authority) constrained(rules []Rule) ([]byte, error) {
	key, err := a.signer()
	if err != nil {
		return nil, err
	}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "Skerry egress gateway"}, NotBefore: time.Now().Add(-clockSkew), NotAfter: time.Now().AddDate(10, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign, PermittedDNSDomainsCritical: true}
	for _, r := range rules {
		if r.host != "" {
			ca.PermittedDNSDomains = append(ca.PermittedDNSDomains, r.host)
		} else {
			ca.PermittedIPRanges = append(ca.PermittedIPRanges, &net.IPNet{IP: r.addr.AsSlice(), Mask: net.CIDRMask(r.addr.BitLen(), r.addr.BitLen())})
		}
	}
	// A kind of name without a constraint would be unlimited.
	if ca.PermittedDNSDomains == nil {
		ca.PermittedDNSDomains = []string{"invalid"}
	}
	if ca.PermittedIPRanges == nil {
		ca.ExcludedIPRanges = []*net.IPNet{{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}}
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

// issue returns a server certificate for one connection.
func (a *authority) issue(ca *x509.Certificate, t target) (tls.Certificate, error) {
	signer, err := a.signer()
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf := &x509.Certificate{Subject: pkix.Name{Organization: []string{"Skerry"}}, NotBefore: time.Now().Add(-clockSkew), NotAfter: time.Now().Add(clockSkew),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if t.host != "" {
		leaf.DNSNames = []string{t.host}
	} else {
		leaf.IPAddresses = []net.IP{t.addr.AsSlice()}
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), signer)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// The files that a sandbox gets, in a subdirectory of its own. Package sandbox names them in variables.
const (
	trustDir   = "trust"
	caFile     = "ca.pem"
	bundleFile = "bundle.pem"
)

// Trust returns a directory to mount in an execution's sandbox, or "" if its policy has no
// header for HTTPS. It holds the CA as ca.pem, and with the host's roots as bundle.pem. Call it
// after Open and before the sandbox starts: only then does the gateway terminate TLS.
func (g *Gateway) Trust(execution string) (dir string, err error) {
	g.mu.Lock()
	s := g.sessions[execution]
	g.mu.Unlock()
	if s == nil {
		return "", ErrClosed
	}
	var rules []Rule
	for _, h := range s.policy.Load().Headers {
		if h.TLS {
			rules = append(rules, h.Rule)
		}
	}
	if rules == nil {
		return "", nil
	}
	dir = filepath.Join(s.dir, trustDir)
	if s.ca.Load() == nil {
		err = g.writeTrust(dir, rules)
		s.loadCA()
	}
	if err != nil {
		return "", fmt.Errorf("create the CA of %s: %w", execution, err)
	}
	return dir, nil
}

func (g *Gateway) writeTrust(dir string, rules []Rule) error {
	ca, err := g.authority.constrained(rules)
	if err != nil {
		return err
	}
	roots, err := hostRoots()
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
		return err
	}
	write := func(name string, data []byte) error { // no fsync: a sandbox does not outlive its host
		name = filepath.Join(dir, name)
		return errors.Join(os.WriteFile(name, data, 0o644), os.Chmod(name, 0o644))
	}
	if err := write(bundleFile, append(append(roots, '\n'), ca...)); err != nil {
		return err
	}
	return write(caFile, ca) // last, because loadCA takes it for both
}

// hostRoots returns the certificates that the runner trusts, and nothing else that their file has.
func hostRoots() (roots []byte, err error) {
	for _, name := range []string{os.Getenv("SSL_CERT_FILE"), "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"} {
		data, _ := os.ReadFile(name) // each distribution has one of them
		for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "CERTIFICATE" {
				roots = append(roots, pem.EncodeToMemory(block)...)
			}
		}
		if roots != nil {
			return roots, nil
		}
	}
	return nil, errors.New("the host has no CA bundle; install ca-certificates, or set SSL_CERT_FILE for runnerd")
}

// loadCA reads the CA that the sandbox trusts, if Trust gave it one in this daemon or an earlier one.
func (s *session) loadCA() {
	data, _ := os.ReadFile(filepath.Join(s.dir, trustDir, caFile)) // most sandboxes have none
	if block, _ := pem.Decode(data); block != nil {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil {
			s.ca.Store(ca)
		}
	}
}

// trusts reports whether the sandbox's CA covers a target. It does not cover a host that was
// configured after the sandbox started.
func (s *session) trusts(t target) bool {
	ca := cmp.Or(s.ca.Load(), &x509.Certificate{})
	return slices.ContainsFunc(ca.PermittedDNSDomains, func(name string) bool { return strings.HasSuffix("."+t.host, "."+name) }) ||
		slices.ContainsFunc(ca.PermittedIPRanges, func(ips *net.IPNet) bool { return ips.Contains(t.addr.AsSlice()) })
}
