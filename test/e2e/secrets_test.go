//go:build e2e

package e2e

import (
	"context"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/sys/bug"
)

// identified returns the options of a client with TLS and a token, if the servers want them.
func (s *servers) identified(o client.Options) client.Options {
	return s.identifiedAs(s.token, o)
}

// identifiedAs is identified with another token.
func (s *servers) identifiedAs(token string, o client.Options) client.Options {
	if s.secrets == nil {
		return o
	}
	return s.secrets.Options(o, token)
}

// identity returns the environment of a command with TLS and the admin token, if the servers want them.
func (s *servers) identity() []string {
	if s.secrets == nil {
		return nil
	}
	return []string{"SPEX_CA=" + s.secrets.CA, "SPEX_TOKEN_FILE=" + s.secrets.AdminTokens}
}

// connectPlainly connects to a node with secrets, and without the client, which would retry.
func (s *servers) connectPlainly(nd *node) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+nd.client, s.secrets.Transport(), grpc.WithPerRPCCredentials(bearer(s.token)))
}

// bearer shows a token with every call.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }

// checkNoPanic fails the test if a log in the directory of the servers has a recovered panic, which a client's retry may hide.
// Each test judges crashes itself: a build that is broken on purpose may crash.
func (s *servers) checkNoPanic() {
	logs, err := filepath.Glob(filepath.Join(s.dir, "*.log"))
	if err != nil {
		s.t.Error(err)
	}
	for _, log := range logs {
		line, err := drillkit.FirstPanic(log)
		if err != nil {
			s.t.Error(err)
		}
		if strings.Contains(line, bug.Err.Error()) {
			s.t.Errorf("%s has a panic: %s", log, line)
		}
	}
}
