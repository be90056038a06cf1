package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A server waits for a name at which it listens, with one line in the log, and gives up with advice.
func TestAwaitNames(t *testing.T) {
	missing := &net.OpError{Op: "listen", Err: &net.DNSError{Err: "no such host", Name: "n1.spex", IsNotFound: true}}
	foreign := &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)}
	taken := &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	for _, tc := range []struct {
		name, address string
		errs          []error // of the first attempts; the last one stays
		took          time.Duration
		fails         string
		lines         int
	}{
		{"a name that comes later", "n1.spex:7300", []error{missing, missing, missing, nil}, 3 * time.Second, "", 2},
		{"a name with the address of the last pod", "n1.spex:7300", []error{foreign, nil}, time.Second, "", 2},
		{"a name that never comes", "n1.spex:7300", []error{missing}, time.Minute, "--listen n1.spex:7300: for 1m0s, the name has had no address of this machine: listen on an IP address", 1},
		{"a port that is in use", "n1.spex:7300", []error{taken}, 0, "", 0},
		{"an IP address of another machine", "10.0.0.9:7300", []error{foreign}, 0, "", 0},
		{"all addresses", ":7300", []error{missing}, 0, "", 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				begin, attempts := time.Now(), 0
				err := awaitNames(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), map[string]string{"--listen": tc.address}, func(_, _ string) (net.Listener, error) {
					attempts++
					if err := tc.errs[min(attempts, len(tc.errs))-1]; err != nil {
						return nil, err
					}
					return &net.TCPListener{}, nil
				})
				if tc.fails == "" && err != nil || tc.fails != "" && (err == nil || !strings.Contains(err.Error(), tc.fails)) {
					t.Errorf("got %v", err)
				}
				if took, lines := time.Since(begin), strings.Count(log.String(), "\n"); took != tc.took || lines != tc.lines {
					t.Errorf("it took %s, and logged %d lines: %s", took, lines, log.String())
				}
			})
		})
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		err := awaitNames(ctx, slog.New(slog.DiscardHandler), map[string]string{"--listen": "n1.spex:7300"}, func(_, _ string) (net.Listener, error) { return nil, missing })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a server that is stopped: %v", err)
		}
	})
}

// The error about a port that another process uses says what to do.
func TestListenError(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, err = listenHTTP(nil, l.Addr().String())
	if want := "listen for HTTP (--http-listen " + l.Addr().String(); err == nil || !strings.HasPrefix(err.Error(), want) || !strings.HasSuffix(err.Error(), "or choose another address") {
		t.Errorf("got %v", err)
	}
}
