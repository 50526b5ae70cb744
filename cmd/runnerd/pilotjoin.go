package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	"skerry.internal/runnerd"
)

const pilotJoinTimeout = 2 * time.Minute

func (o *pilotOptions) join(ctx context.Context, cfg runnerd.Config) error {
	token, err := textfile.Token(o.tokenFile)
	if err != nil {
		return fmt.Errorf("join token: %w; a script starts one pilot, and compute nodes must see the pool's state_dir", err)
	}
	id, err := identity.Open(filepath.Join(cfg.DataDir, "tls"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pilotJoinTimeout)
	defer cancel()
	err = enroll.Join(ctx, id, token, enroll.Config{Name: cfg.Name, Endpoints: func() []string { return append(endpoint.Listed(cfg.CoordinatorsFile), cfg.Coordinators...) },
		Proxy: joinProxy(cfg.Proxy), Logger: cfg.Log.New(os.Stderr)})
	if err != nil {
		return fmt.Errorf("join %s: %w", strings.Join(cfg.Coordinators, ","), err)
	}
	_ = os.Remove(o.tokenFile) // it is spent, and the directory may be read-only here
	return nil
}
