//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// profileDelay keeps out of a profile how 'spex bench' begins its instances.
const profileDelay = time.Second

// profile saves a CPU profile of each server during a load that begins now, if --profiles asks for it.
// The caller calls saved, which waits for the files.
func (c *cluster) profile(ctx context.Context, name string, load time.Duration) (saved func() error) {
	var saving sync.WaitGroup
	errs := make([]error, len(c.ports.metrics))
	if c.profiles != "" {
		for i, addr := range c.ports.metrics {
			file := filepath.Join(c.profiles, fmt.Sprintf("%s.n%d.pprof", name, i))
			saving.Go(func() { errs[i] = saveProfile(ctx, addr, file, load) })
		}
	}
	return func() error {
		saving.Wait()
		return errors.Join(errs...)
	}
}

func saveProfile(ctx context.Context, addr, file string, load time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, load+time.Minute)
	defer cancel()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), signal.Sleep(ctx, profileDelay)); err != nil {
		return err
	}
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", addr, max(1, (load-profileDelay)/time.Second))
	profile, err := fetch(ctx, nil, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return os.WriteFile(file, profile, 0o644)
}

// fetch makes one HTTP request to a server, and returns the body of a successful response.
func fetch(ctx context.Context, config *tls.Config, method, url string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, data)
	}
	return data, err
}
