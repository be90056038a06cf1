package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/procstat"
	wire "github.com/spexio/spex/internal/wire/protocol"
)

// target is a system with its connections.
type target interface {
	system
	io.Closer
}

// connect returns the system to measure, and the processes of its servers on this machine.
func connect(ctx context.Context, a *cli.App, f flags) (target, []int, error) {
	if len(f.etcd) > 0 {
		t, err := connectEtcd(ctx, a, f)
		return t, f.processes(f.etcd), err
	}
	addrs, err := a.Addresses()
	if err != nil {
		return nil, nil, err
	}
	opts := client.Options{Addresses: slices.Clone(addrs), Namespace: a.Namespace(), Timeout: a.Options.Timeout, Spread: true}
	a.Identify(&opts)
	s, err := dialSpex(ctx, opts, f)
	if err != nil {
		return nil, nil, err
	}
	// The other servers of the cluster work for each step too.
	if status, err := s.Status(ctx, false); err == nil {
		for _, node := range status.GetNodes() {
			addrs = append(addrs, node.GetClientAddress())
		}
	}
	t, err := withProtocol(s, opts, f)
	if err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	return t, f.processes(addrs), nil
}

// processes returns the processes of the servers at the addresses, or those of --server-pid.
func (f *flags) processes(addrs []string) []int {
	if len(f.servers) > 0 {
		return f.servers
	}
	return procstat.Listeners(addrs)
}

func connectEtcd(ctx context.Context, a *cli.App, f flags) (target, error) {
	members, user := &endpoints{addrs: f.etcd, timeout: a.Options.Timeout}, ""
	if f.etcdCA != "" {
		if err := members.useTLS(client.TLSFiles{CA: f.etcdCA}); err != nil {
			return nil, fmt.Errorf("--etcd-ca: %w", err)
		}
		user = a.Env("ETCDCTL_USER")
	}
	e, err := dialEtcd(ctx, members, user)
	if err != nil {
		return nil, err
	}
	if f.protocol == protocolHTTP {
		return newEtcdHTTP(e), nil
	}
	return e, nil
}

// withProtocol returns what sends steps by --protocol, with the certificates and the token of the Go client.
func withProtocol(s *spex, opts client.Options, f flags) (_ target, err error) {
	if f.protocol == protocolClient {
		return s, nil
	}
	servers := &endpoints{addrs: opts.Addresses, timeout: opts.Timeout}
	if f.protocol == protocolHTTP {
		servers.addrs = f.httpAddrs
	}
	if opts.TLSFiles != nil {
		if err := servers.useTLS(*opts.TLSFiles); err != nil {
			return nil, err
		}
	}
	if servers.authorization, err = authorization(opts, servers.addrs); err != nil {
		return nil, err
	}
	if f.protocol == protocolHTTP {
		return &spexHTTP{s, servers.dialHTTP(), opts.Namespace}, nil
	}
	caller, err := servers.dialGRPC()
	return &spexGRPC{s, caller, opts.Namespace}, err
}

// authorization returns the header with the token, or "" without one. Like the Go client, it does not let
// a token leave the machine in plain text.
func authorization(opts client.Options, addrs []string) (string, error) {
	if opts.TokenFile != "" {
		data, err := os.ReadFile(opts.TokenFile)
		if err != nil {
			return "", err
		}
		opts.Token = string(data)
	}
	token := wire.FirstToken(opts.Token)
	if token == "" {
		return "", nil
	}
	for _, addr := range addrs {
		if opts.TLSFiles == nil && !opts.PlainToken && !wire.OnThisMachine(addr) {
			return "", fmt.Errorf("the token is not sent to %s in plain text: connect with TLS (SPEX_CA), or allow it in a network that encrypts (SPEX_TOKEN_PLAIN=1)", addr)
		}
	}
	return "Bearer " + token, nil
}
