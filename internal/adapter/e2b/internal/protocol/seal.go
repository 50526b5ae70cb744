package protocol

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"

	"skerry.internal/internal/api/bearer"
)

// Sealer makes credentials that stand for the caller's token, for one purpose. They need no
// storage, work on every listener with the same secret, and end when the token does.
type Sealer struct {
	aead     cipher.AEAD
	nonceKey []byte
}

type sealed struct {
	Token string          `json:"t"`
	Value json.RawMessage `json:"v"`
}

func mac(key []byte, parts ...string) []byte {
	h := hmac.New(sha256.New, key)
	for _, part := range parts {
		h.Write(append([]byte(part), 0))
	}
	return h.Sum(nil)
}

// NewSealer derives its keys from a random secret.
func NewSealer(secret string) Sealer {
	block, _ := aes.NewCipher(mac([]byte(secret), "cipher")) // the key's size is valid
	aead, _ := cipher.NewGCM(block)
	return Sealer{aead, mac([]byte(secret), "nonce")}
}

// Seal returns the same text for the same token, purpose and value, which must encode as JSON.
func (s Sealer) Seal(ctx context.Context, purpose string, value any) string {
	encoded, _ := json.Marshal(value)
	plain, _ := json.Marshal(sealed{bearer.Of(ctx), encoded})
	nonce := mac(s.nonceKey, purpose, string(plain))[:s.aead.NonceSize()]
	return base64.RawURLEncoding.EncodeToString(s.aead.Seal(nonce[:len(nonce):len(nonce)], nonce, plain, []byte(purpose)))
}

// Open decodes what Seal made, and returns a context that acts as its caller.
func (s Sealer) Open(ctx context.Context, purpose, text string, value any) (context.Context, error) {
	var content sealed
	data, err := base64.RawURLEncoding.DecodeString(text)
	if n := s.aead.NonceSize(); len(data) > n && base64.RawURLEncoding.EncodeToString(data) == text { // one spelling
		if data, err = s.aead.Open(nil, data[:n], data[n:], []byte(purpose)); err == nil {
			err = json.Unmarshal(data, &content)
		}
	}
	if err != nil || content.Token == "" || json.Unmarshal(content.Value, value) != nil {
		return ctx, Errorf(http.StatusUnauthorized, "the %s token is missing or invalid; connect to the sandbox again, and check that all listeners have the same secret_file", purpose)
	}
	return bearer.With(ctx, content.Token), nil
}
