package auth

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"

	pki "skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Bootstrap implements Coordinator.Bootstrap.
func (i *Issuer) Bootstrap(ctx context.Context, path string) (created bool, err error) {
	if i.Store.Read().Agent("admin").GetArchived() != nil {
		return false, nil // it can get no token, and that must not prevent a start
	}
	for _, t := range i.Store.Read().Tokens() {
		if t.GetRole() == skerryv1.RoleAdmin {
			return false, nil
		}
	}
	record, secret, err := NewToken(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: "admin",
		Description: "made at the first start"}, i.Store.Now())
	if err != nil {
		return false, err
	}
	if err := pki.WriteSecret(path, []byte(secret+"\n")); err != nil {
		return false, fmt.Errorf("write admin token: %w", err)
	}
	if _, err := i.StoreToken(ctx, record); err != nil {
		return false, fmt.Errorf("store admin token: %w", err)
	}
	return true, nil
}

// EnsureToken implements Coordinator.EnsureToken.
func (i *Issuer) EnsureToken(ctx context.Context, path, role, subject string) (string, error) {
	for first, n := subject, 2; role != skerryv1.RoleRunner && i.Store.Read().Agent(subject).GetArchived() != nil; n++ {
		subject = fmt.Sprintf("%s-%d", first, n)
	}
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read token: %w", err)
	}
	if secret := strings.TrimSpace(string(old)); secret != "" && i.Valid(secret, role, subject) {
		return secret, nil
	}
	secret, _, err := i.CreateToken(ctx, &skerryv1.CreateTokenRequest{Role: role, Subject: subject, Description: "made by " + role + " set-up"})
	if err != nil {
		return "", err
	}
	if err := pki.WriteSecret(path, []byte(secret+"\n")); err != nil {
		return "", fmt.Errorf("write token: %w", err)
	}
	return secret, nil
}

// Valid reports whether a secret authenticates this role and subject.
func (i *Issuer) Valid(secret, role, subject string) bool {
	r := &http.Request{Header: http.Header{"Authorization": {"Bearer " + secret}}}
	id, problem := i.Authorizer.Authenticate(r, i.Store.Now())
	return problem == nil && id.Role == role && id.Subject == subject
}
