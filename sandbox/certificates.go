package sandbox

import (
	"bytes"
	"crypto/sha1"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"regexp"
)

var (
	// inTrustStore matches the directories in which admins keep keys and tokens beside certificates.
	inTrustStore = regexp.MustCompile(`^/(etc/(ssl|pki|ca-certificates)|var/lib/ca-certificates)/`)
	// tlsSettings matches the files there that configure OpenSSL and p11-kit.
	tlsSettings = regexp.MustCompile(`^/etc/(ssl|pki/tls)/((openssl[^/]*|fips[^/]*|ct_log_list)\.cnf|(openssl|engines|engdef)[^/]*\.d/[^/]+\.co?nf)$` +
		`|^/etc/(pki/ca-trust/source|pki/trust|ca-certificates/trust-source)/[^/]+\.p11-kit$`)
	// volumeVersion matches the directory in which Kubernetes stores the files of a ConfigMap or Secret.
	volumeVersion = regexp.MustCompile(`/\.\.\d[^/]*`)
	privateKey    = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY`)
)

// publicPart returns what sandboxes may read of a host's file, and false if that is nothing.
// File modes cannot decide this, because all users can read a Kubernetes Secret by default.
func publicPart(path string, content []byte) ([]byte, bool) {
	isSettings := tlsSettings.MatchString(volumeVersion.ReplaceAllString(path, ""))
	if isSettings || !inTrustStore.MatchString(path) {
		return content, !privateKey.Match(content)
	}
	if isSigned(content, false) || isJavaTrustStore(content) {
		return content, true
	}
	certificates := pemCertificates(content)
	return certificates, len(certificates) > 0
}

// pemCertificates returns a file's certificates and revocation lists, without the text around them.
func pemCertificates(content []byte) (out []byte) {
	content = bytes.TrimPrefix(content, []byte("\ufeff"))
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		hasTrustSettings := block.Type == "TRUSTED CERTIFICATE"
		isPlain := block.Type == "CERTIFICATE" || block.Type == "X509 CERTIFICATE" || block.Type == "X509 CRL"
		if (isPlain || hasTrustSettings) && isSigned(block.Bytes, hasTrustSettings) {
			out = append(out, pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})...)
		}
	}
	return out
}

// isSigned reports whether der has the outer structure of a certificate or revocation list, which no
// key format has. crypto/x509 would refuse some old certificates that OpenSSL accepts.
func isSigned(der []byte, allowTrailer bool) bool {
	var signed struct {
		Content   asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	trailer, err := asn1.Unmarshal(der, &signed)
	return err == nil && signed.Content.Tag == asn1.TagSequence && (allowTrailer || len(trailer) == 0)
}

// isJavaTrustStore reports whether content is a JKS keystore whose entries are all trusted certificates.
func isJavaTrustStore(content []byte) bool {
	const magicAndVersion, trustedEntry, dateBytes = "\xfe\xed\xfe\xed\x00\x00\x00\x02", 2, 8
	rest, ok := bytes.CutPrefix(content, []byte(magicAndVersion))
	take := func(n uint64) (field []byte) {
		ok = ok && n <= uint64(len(rest))
		if ok {
			field, rest = rest[:n], rest[n:]
		}
		return field
	}
	number := func(size uint64) uint64 {
		padded := append(make([]byte, 8), take(size)...)
		return binary.BigEndian.Uint64(padded[len(padded)-8:])
	}
	for entries := number(4); ok && entries > 0; entries-- {
		kind := number(4)
		take(number(2)) // the alias
		take(dateBytes)
		take(number(2)) // "X.509"
		certificate := take(number(4))
		ok = ok && kind == trustedEntry && isSigned(certificate, false)
	}
	return ok && len(rest) == sha1.Size
}
