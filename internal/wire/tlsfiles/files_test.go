package tlsfiles

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// start is the present time of the tests without a clock of their own.
var start = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func authority(t *testing.T) Pair {
	t.Helper()
	ca, err := NewAuthority(CertRequest{Now: start})
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// leaf returns a certificate for 127.0.0.1 and the nodes of the cluster "c".
func leaf(t *testing.T, ca Pair, change func(*CertRequest)) Pair {
	t.Helper()
	r := CertRequest{Name: "leaf", Hosts: []string{"n1.example.com", "127.0.0.1"}, Now: start}
	if change != nil {
		change(&r)
	}
	p, err := ca.Node(r, "c")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func write(t *testing.T, file string, data ...[]byte) {
	t.Helper()
	if err := os.WriteFile(file, bytes.Join(data, nil), 0o600); err != nil {
		t.Fatal(err)
	}
}

// filesIn returns names in a new directory, with a certificate, its key and an authority in the files.
func filesIn(t *testing.T, p, ca Pair) Names {
	t.Helper()
	dir := t.TempDir()
	n := Names{Cert: filepath.Join(dir, "leaf.crt"), Key: filepath.Join(dir, "leaf.key"), CA: filepath.Join(dir, "ca.crt")}
	write(t, n.Cert, p.Cert)
	write(t, n.Key, p.Key)
	write(t, n.CA, ca.Cert)
	return n
}

// TestFilesThatDoNotFit: a server does not start with such files, and a running one keeps the former.
func TestFilesThatDoNotFit(t *testing.T) {
	ca := authority(t)
	good, next := leaf(t, ca, nil), leaf(t, ca, nil)
	tests := []struct {
		name string
		harm func(Names)
		want string
	}{
		{"another key", func(n Names) { write(t, n.Key, next.Key) }, "do not fit together"},
		{"another certificate", func(n Names) { write(t, n.Cert, next.Cert) }, "do not fit together"},
		{"half a certificate", func(n Names) { write(t, n.Cert, next.Cert[:200]) }, "leaf.crt: the file ends within a certificate"},
		{"half a chain", func(n Names) { write(t, n.Cert, good.Cert, ca.Cert[:300]) }, "leaf.crt: the file ends within a certificate"},
		{"half a key", func(n Names) { write(t, n.Key, good.Key[:100]) }, "leaf.key: there is no whole private key"},
		{"empty key", func(n Names) { write(t, n.Key) }, "leaf.key: there is no whole private key"},
		{"half an authority", func(n Names) { write(t, n.CA, ca.Cert, ca.Cert[:300]) }, "ca.crt: the file ends within a certificate"},
		{"empty authorities", func(n Names) { write(t, n.CA) }, "ca.crt: there is no certificate"},
		{"a key as authority", func(n Names) { write(t, n.CA, ca.Key) }, "ca.crt: there is no certificate"},
		{"no file", func(n Names) { _ = os.Remove(n.Cert) }, "leaf.crt: no such file"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			names := filesIn(t, good, ca)
			var log bytes.Buffer
			files, err := Open(names, Options{Now: func() time.Time { return start }, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			if err != nil {
				t.Fatal(err)
			}
			before := files.Current()
			tt.harm(names)
			if _, err := Open(names, Options{}); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("at the start: %v, want %q", err, tt.want)
			}
			for range 3 {
				if err := files.Reload(); err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("while it runs: %v, want %q", err, tt.want)
				}
			}
			if files.Current() != before {
				t.Error("the former files are no longer in use")
			}
			if n := strings.Count(log.String(), "cannot be used"); n != 1 {
				t.Errorf("logged %d times, want once:\n%s", n, &log)
			}
			write(t, names.Cert, next.Cert)
			write(t, names.Key, next.Key)
			write(t, names.CA, ca.Cert)
			if err := files.Reload(); err != nil || !files.Current().Certificate.Leaf.Equal(next.Leaf) {
				t.Errorf("the repaired files are not in use: %v", err)
			}
		})
	}
}

// TestCertificatesBeforeTheirTime: a certificate from tomorrow replaces today's one tomorrow.
func TestCertificatesBeforeTheirTime(t *testing.T) {
	ca := authority(t)
	day := 24 * time.Hour
	names := filesIn(t, leaf(t, ca, nil), ca)
	now := start
	files, err := Open(names, Options{Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	before := files.Current()
	later := leaf(t, ca, func(r *CertRequest) { r.Now = start.Add(2 * day) })
	write(t, names.Cert, later.Cert)
	write(t, names.Key, later.Key)
	if err := files.Reload(); err == nil || !strings.Contains(err.Error(), "is valid only from 2026-03-03") {
		t.Errorf("a certificate from the future: %v", err)
	}
	if files.Current() != before {
		t.Error("a certificate from the future is in use")
	}
	now = start.Add(3 * day)
	if err := files.Reload(); err != nil || !files.Current().Certificate.Leaf.Equal(later.Leaf) {
		t.Errorf("the certificate is not in use when its time has come: %v", err)
	}
	expired := leaf(t, ca, func(r *CertRequest) { r.Life = day })
	write(t, names.Cert, expired.Cert)
	write(t, names.Key, expired.Key)
	if err := files.Reload(); err == nil || !strings.Contains(err.Error(), "has expired") {
		t.Errorf("an expired certificate: %v", err)
	}
}

// sharedLog is a log that a test reads while another goroutine writes.
type sharedLog struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// TestWatch: the files are read every ten seconds, and a certificate that ends soon is logged once a
// day.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := NewAuthority(CertRequest{Now: time.Now()})
		if err != nil {
			t.Fatal(err)
		}
		old := leaf(t, ca, func(r *CertRequest) { r.Now, r.Life = time.Now(), warnBefore+time.Hour })
		names := filesIn(t, old, ca)
		var log sharedLog
		files, err := Open(names, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		again := make(chan struct{})
		go files.Watch(ctx, again)

		time.Sleep(50 * time.Minute)
		synctest.Wait()
		if log.String() != "" {
			t.Errorf("logged more than 21 days before the end:\n%s", &log)
		}
		time.Sleep(warnEvery + time.Hour)
		synctest.Wait()
		if n := strings.Count(log.String(), "ends soon"); n != 2 {
			t.Errorf("%d warnings in a day and an hour, want 2:\n%s", n, &log)
		}

		next := leaf(t, ca, func(r *CertRequest) { r.Now = time.Now() })
		write(t, names.Cert, next.Cert)
		write(t, names.Key, next.Key)
		time.Sleep(pollEvery + time.Second)
		synctest.Wait()
		if !files.Current().Certificate.Leaf.Equal(next.Leaf) {
			t.Errorf("the new certificate is not in use after %s", pollEvery)
		}
		write(t, names.Cert, old.Cert)
		write(t, names.Key, old.Key)
		again <- struct{}{}
		synctest.Wait()
		if !files.Current().Certificate.Leaf.Equal(old.Leaf) {
			t.Error("the files are not read at once when asked for")
		}
	})
}
