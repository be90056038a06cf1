package access

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shop is a cluster whose only specification is order in the namespace shop.
type shop struct {
	spexv1.UnimplementedAccessServiceServer
	spexv1.UnimplementedSpecificationServiceServer
}

func (shop) CreateToken(_ context.Context, req *spexv1.CreateTokenRequest) (*spexv1.CreateTokenResponse, error) {
	return &spexv1.CreateTokenResponse{Token: "secret", Info: &spexv1.TokenInfo{Name: req.GetName(), Grants: req.GetGrants()}}, nil
}

func (shop) ListSpecifications(_ context.Context, req *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error) {
	resp := &spexv1.ListSpecificationsResponse{}
	if req.GetNamespace() == "shop" {
		resp.Specifications = append(resp.Specifications, &spexv1.SpecificationInfo{Name: "order"})
	}
	return resp, nil
}

// A token may be for what does not exist yet. The command says so, since the name may be misspelt.
func TestTokenForUnknownNames(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	spexv1.RegisterAccessServiceServer(server, shop{})
	spexv1.RegisterSpecificationServiceServer(server, shop{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	for grant, want := range map[string]string{
		"writer:shop":             "",
		"reader:shop/order":       "",
		"reader:*":                "",
		"operator":                "",
		"writer:shpo":             `there is no specification in the namespace "shpo" yet`,
		"writer:shpo/order":       `there is no specification in the namespace "shpo" yet`,
		"reader:shop/order,odrer": `there is no specification "odrer" in the namespace "shop" yet`,
	} {
		var out, errs bytes.Buffer
		a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Env: func(string) string { return "" }, Now: time.Now}
		cmd := NewTokenCommand(a)
		a.AddFlags(cmd)
		if status := a.Execute(t.Context(), cmd, []string{"create", "billing", "--addr", listener.Addr().String(), "--grant", grant}); status != cli.ExitOK || out.String() != "secret\n" {
			t.Errorf("%s: exit status %d, printed %q", grant, status, out.String())
		}
		if !strings.Contains(errs.String(), want) || strings.Count(errs.String(), "\n") != min(len(want), 1) {
			t.Errorf("%s: got %q, want %q", grant, errs.String(), want)
		}
	}
}
