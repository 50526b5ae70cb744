package sandbox

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func newKey(t testing.TB) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func newCertificate(t testing.TB) string {
	t.Helper()
	key := newKey(t)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(der)
}

func pemOf(kind, der string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte(der)}))
}

// javaStore returns a JKS file with one entry of each kind: 1 is a key, and 2 a trusted certificate.
func javaStore(der string, kinds ...uint32) string {
	store := binary.BigEndian.AppendUint32([]byte("\xfe\xed\xfe\xed\x00\x00\x00\x02"), uint32(len(kinds)))
	for _, kind := range kinds {
		store = binary.BigEndian.AppendUint32(store, kind)
		store = append(store, "\x00\x02ca12345678\x00\x05X.509"...)
		store = binary.BigEndian.AppendUint32(store, uint32(len(der)))
		store = append(store, der...)
	}
	return string(store) + strings.Repeat("h", 20)
}

// writeExactly creates a world-readable file, or a link if content starts with an arrow.
func writeExactly(t *testing.T, path, content string) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if target, isLink := strings.CutPrefix(content, "-> "); isLink {
		err = errors.Join(err, os.Symlink(target, path))
	} else {
		err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestSandboxesGetOnlyCertificatesFromTrustStores(t *testing.T) {
	keyBytes, err := x509.MarshalPKCS8PrivateKey(newKey(t))
	if err != nil {
		t.Fatal(err)
	}
	der, keyDER := newCertificate(t), string(keyBytes)
	cert, key := pemOf("CERTIFICATE", der), pemOf("PRIVATE KEY", keyDER)
	const same, absent, version = "(same)", "", "..2026_01_02_03_04_05.678"
	files := map[string]struct{ host, want string }{
		"etc/ssl/certs/site.pem":                       {cert + cert, same},
		"etc/ssl/certs/0a1b2c3d.0":                     {"-> site.pem", cert + cert},
		"etc/ssl/certs/windows.crt":                    {"\ufeff" + strings.ReplaceAll(cert, "\n", "\r\n"), cert},
		"etc/ssl/certs/haproxy.pem":                    {"password: x\n" + key + cert + key, cert},
		"etc/ssl/certs/mislabeled.pem":                 {pemOf("CERTIFICATE", keyDER), absent},
		"etc/ssl/certs/java/cacerts":                   {javaStore(der, 2, 2), same},
		"etc/ssl/server.jks":                           {javaStore(der, 2, 1), absent},
		"etc/ssl/short.jks":                            {javaStore(der, 2)[:40], absent},
		"etc/ssl/long.jks":                             {javaStore(der, 2) + keyDER, absent},
		"etc/ssl/openssl.cnf":                          {"[openssl_init]", same},
		"etc/ssl/engines.d/a.cnf":                      {"[engine]", same},
		"etc/ssl/request.cnf":                          {"input_password = x", absent},
		"etc/ssl/site/" + version + "/ca.crt":          {cert, same},
		"etc/ssl/site/" + version + "/tls.key":         {key, absent},
		"etc/ssl/site/" + version + "/token":           {"secret", absent},
		"etc/ssl/site/" + version + "/openssl.cnf":     {"secret", absent},
		"etc/ssl/site/..data":                          {"-> " + version, absent},
		"etc/ssl/site/ca.crt":                          {"-> ..data/ca.crt", cert},
		"etc/ssl/site/token":                           {"-> ..data/token", absent},
		"etc/ssl/elsewhere":                            {"-> ../../run/token", absent},
		"run/token":                                    {"secret", absent},
		"etc/pki/tls/openssl.cnf":                      {"[openssl_init]", same},
		"etc/pki/tls/openssl.d/" + version + "/a.conf": {"[provider]", same},
		"etc/pki/tls/certs/ca-bundle.trust.crt":        {pemOf("TRUSTED CERTIFICATE", der+"\x30\x00"), same},
		"etc/pki/tls/key.der":                          {keyDER, absent},
		"etc/pki/tls/both.der":                         {der + keyDER, absent},
		"etc/pki/ca-trust/source/anchors/site.der":     {der, same},
		"etc/pki/ca-trust/source/ipa.p11-kit":          {"[p11-kit-object-v1]\ntrusted: true\n" + cert, same},
		"etc/pki/ca-trust/source/key.p11-kit":          {"[p11-kit-object-v1]\n" + key, absent},
		"etc/pki/nssdb/key4.db":                        {"SQLite format 3", absent},
		"etc/ca-certificates/token":                    {"secret", absent},
		"etc/ca-certificates.conf":                     {"mozilla/a.crt", same},
		"var/lib/ca-certificates/java-cacerts":         {javaStore(der, 2), same},
		"var/lib/ca-certificates/token":                {"secret", absent},
		"etc/crypto-policies/back-ends/java.config":    {"policy", same},
		"etc/java/server.pem":                          {key, absent},
	}
	host := t.TempDir()
	for path, f := range files {
		writeExactly(t, filepath.Join(host, path), f.host)
	}
	rootfs, err := buildRootfs(host, t.TempDir(), System{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for path, f := range files {
		if f.want == same {
			f.want = f.host
		}
		got, _ := os.ReadFile(filepath.Join(rootfs, path)) // an absent file reads as empty
		if string(got) != f.want {
			t.Errorf("%s has %q, want %q", path, got, f.want)
		}
	}
}

// The distribution's own files have formats that the test above only imitates.
func TestThisHostsTrustStoreIsCopiedWhole(t *testing.T) {
	paths, _ := filepath.Glob("/etc/ssl/certs/*.[0-9]")
	checked := 0
	for _, path := range append(paths, "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/cert.pem", "/etc/ssl/certs/java/cacerts", "/etc/pki/java/cacerts") {
		content, err := os.ReadFile(path)
		if err != nil {
			continue // each distribution has only some
		}
		checked++
		got, public := publicPart(path, content)
		begin := []byte("-----BEGIN CERTIFICATE-----")
		if !public || bytes.Count(got, begin) != bytes.Count(content, begin) {
			t.Errorf("%s is not copied whole", path)
		}
	}
	if checked == 0 {
		t.Skip("this host has no CA certificates")
	}
}

// What is copied from a trust store is unchanged by a second copy, and a token after it is never copied.
func FuzzPublicPart(f *testing.F) {
	der := newCertificate(f)
	for _, seed := range []string{der, javaStore(der, 2, 2), javaStore(der, 2, 1), pemOf("CERTIFICATE", der) + pemOf("PRIVATE KEY", der), pemOf("TRUSTED CERTIFICATE", der+"trust")} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		const path, token = "/etc/ssl/certs/file", "\na token of more than twenty bytes\n"
		public, ok := publicPart(path, content)
		if !ok || bytes.Contains(public, []byte(token)) {
			return
		}
		if again, ok := publicPart(path, public); !ok || !bytes.Equal(again, public) {
			t.Errorf("%q became %q, and then %q", content, public, again)
		}
		if longer, _ := publicPart(path, append(bytes.Clone(public), token...)); bytes.Contains(longer, []byte(token)) {
			t.Errorf("a token after %q was copied", public)
		}
	})
}
