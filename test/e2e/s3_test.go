//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spexio/spex/client"
)

// s3Faults are the faults of the network in front of an S3 server, and what it has seen.
type s3Faults struct {
	garble              atomic.Bool
	secondParts, ranges atomic.Int32
}

// startS3 runs `rclone serve s3` with the bucket "backups", behind a proxy that cuts each download after 8 MiB. It returns the
// variables of a client.
func startS3(t *testing.T, faults *s3Faults) (env []string) {
	if _, err := exec.LookPath("rclone"); err != nil {
		t.Skip("NOT TESTED: rclone is not installed")
	}
	if help, _ := exec.Command("rclone", "serve", "s3", "--help").Output(); !bytes.Contains(help, []byte("--auth-key")) {
		t.Skip("NOT TESTED: this rclone is too old to serve S3")
	}
	root, address := t.TempDir(), freePorts(t, 1)[0]
	if err := os.Mkdir(filepath.Join(root, "backups"), 0o700); err != nil {
		t.Fatal(err)
	}
	home := "HOME=" + t.TempDir()
	server := startCommand(t, "rclone", []string{home}, "serve", "s3", root, "--addr", address, "--auth-key", "key,secret")
	t.Cleanup(func() {
		_ = server.cmd.Process.Kill()
		server.wait()
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Header.Get("Range") != "" && r.Header.Get("Content-Range") != "" {
			faults.ranges.Add(1)
		}
		r.Body = http.MaxBytesReader(nil, r.Body, 8<<20)
		return nil
	}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("partNumber") == "2" {
			faults.secondParts.Add(1)
		}
		if r.Method == http.MethodPut && faults.garble.Load() {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(bytes.Replace(body, []byte("cluster_id"), []byte("cluster_ix"), 1)))
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	return []string{home, "AWS_ENDPOINT_URL=" + front.URL, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"}
}

// TestBackupsInS3 takes backups into a real S3 server, and restores one, over a bad network.
func TestBackupsInS3(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	var faults s3Faults
	env := startS3(t, &faults)
	const target, instances = "s3://backups/of/spex", 8500
	s := startServers(t, 1, "--shards", "1", "--replicas", "1")
	try := func(args ...string) result {
		return startSpex(t, append(env, "SPEX_ADDR="+s.nodes[0].client), args...).wait()
	}
	spex := func(args ...string) string {
		t.Helper()
		r := try(args...)
		if r.code != 0 {
			t.Fatalf("spex %s: %s", args, r.stderr)
		}
		return r.stdout
	}
	spex("backup", "create", target)
	faults.garble.Store(true)
	if r := try("backup", "create", target); r.code == 0 || !strings.Contains(r.stderr, "MD5") {
		t.Errorf("a file that changes on its way: exit status %d, %s", r.code, r.stderr)
	}
	faults.garble.Store(false)
	spex("backup", "verify", target)

	cl := s.dial()
	if _, err := cl.ApplyYAML(t.Context(), "order.yaml", []byte(disasterSpec)); err != nil {
		t.Fatal(err)
	}
	for i := range instances { // more than one part of an upload
		if err := cl.InitAsync(t.Context(), "order", fmt.Sprint(i), client.WithMeta(map[string]string{"text": strings.Repeat("x", 4000)})); err != nil {
			t.Fatal(err)
		}
		if i%500 == 499 {
			if err := cl.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	spex("backup", "create", target, "--keep", "1")
	if list := spex("backup", "list", target); strings.Count(list, target) != 1 {
		t.Errorf("--keep 1 has left:\n%s", list)
	}
	s.kill(s.nodes[0])

	s = startServers(t, 1, "--shards", "2", "--replicas", "1", "--await-restore")
	if out := spex("restore", target); !strings.Contains(out, fmt.Sprint("Restored ", instances)) {
		t.Error(out)
	}
	if faults.secondParts.Load() == 0 || faults.ranges.Load() == 0 {
		t.Errorf("%d uploads had a second part, and %d downloads were resumed", faults.secondParts.Load(), faults.ranges.Load())
	}
}
