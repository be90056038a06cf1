//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// The flags of secured servers. Both systems have the same certificate, TLS for clients, and mTLS between servers.
const (
	spexSecurity = "--tls-cert node.crt --tls-key node.key --peer-tls-ca ca.crt --gossip-keys gossip.keys --auth on --admin-token-file admin.token"
	etcdSecurity = "--cert-file node.crt --key-file node.key --peer-cert-file node.crt --peer-key-file node.key --peer-trusted-ca-file ca.crt --peer-client-cert-auth"
)

// createSecrets writes the files that secured servers start with.
func (c *cluster) createSecrets(ctx context.Context) error {
	// Connections come from 127.0.0.1, and etcd wants that in the certificate of a peer too.
	host, _, _ := net.SplitHostPort(c.ports.client[0])
	for _, args := range [][]string{{"cert", "ca"}, {"cert", "node", "--host", host, "--host", "127.0.0.1"}, {"cert", "gossip"}} {
		if _, err := c.run(ctx, c.client, args...); err != nil {
			return err
		}
	}
	return c.useToken(ctx, "admin.token", "token", "generate")
}

// createSpexUser gives clients a token that the cluster stores, as those of programs are.
func (c *cluster) createSpexUser(ctx context.Context) error {
	return c.useToken(ctx, "bench.token", "token", "create", "bench", "--grant", "owner:default", "--addr", c.ports.client[0])
}

// useToken saves the token that a command of spex prints, for all later clients.
func (c *cluster) useToken(ctx context.Context, file string, args ...string) error {
	token, err := c.run(ctx, c.client, args...)
	if err != nil {
		return err
	}
	c.clientEnv = []string{"SPEX_CA=ca.crt", "SPEX_TOKEN_FILE=" + file}
	return os.WriteFile(filepath.Join(c.dir, file), token, 0o600)
}

// createEtcdUser switches authentication on. Clients are root, for whom etcd checks no ranges of keys.
func (c *cluster) createEtcdUser(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	files, err := tlsfiles.Open(tlsfiles.Names{CA: filepath.Join(c.dir, "ca.crt")}, tlsfiles.Options{})
	if err != nil {
		return err
	}
	password := rand.Text()
	for _, call := range []struct{ path, body string }{
		{"user/add", `{"name":"root","password":"` + password + `"}`},
		{"role/add", `{"name":"root"}`},
		{"user/grant", `{"user":"root","role":"root"}`},
		{"enable", `{}`},
	} {
		url := "https://" + c.ports.client[0] + "/v3/auth/" + call.path
		if _, err := fetch(ctx, &tls.Config{RootCAs: files.Current().Pool}, http.MethodPost, url, strings.NewReader(call.body)); err != nil {
			return err
		}
	}
	c.clientEnv = []string{"ETCDCTL_USER=root:" + password}
	return nil
}
