package inproc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// twoTeams starts a node with tokens and the specifications cart and loan. It returns clients of an admin, and of a writer of each.
func twoTeams(t *testing.T) (admin, carts, loans *client.Client) {
	root, _ := auth.NewToken([auth.RandomBytes]byte{1})
	guarded := server.Auth{Mode: guard.On, AdminTokens: filepath.Join(t.TempDir(), "admin.token")}
	if err := os.WriteFile(guarded.AdminTokens, []byte(root), 0o600); err != nil {
		t.Fatal(err)
	}
	c := singleNode(t, func(cfg *server.Config) { cfg.Auth = guarded })
	admin = c.ClientWith(client.Options{Token: root})
	writer := func(name string) *client.Client {
		apply(t, admin, pingPong(name))
		grant := &typesv1.Grant{Role: auth.Writer, Namespace: "default", Specs: []string{name}}
		made, err := admin.CreateToken(t.Context(), &spexv1.CreateTokenRequest{Name: name, Grants: []*typesv1.Grant{grant}})
		if err != nil {
			t.Fatal(err)
		}
		return c.ClientWith(client.Options{Token: made.GetToken()})
	}
	return admin, writer("cart"), writer("loan")
}

func TestATokenForOneSpecificationSeesItsHeldSteps(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		admin, carts, loans := twoTeams(t)
		wantHeld := func(cl *client.Client, spec string, want uint64) {
			t.Helper()
			resp, err := cl.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{Spec: spec})
			var held uint64
			for _, b := range resp.GetBlindSpots() {
				if b.GetKind() == "held" {
					held += b.GetCount()
				}
			}
			if err != nil || held != want {
				t.Errorf("the list of %q has %d held steps, want %d: %v", spec, held, want, err)
			}
		}
		step(t, carts, "a", "ping", "right", client.WithAfter(client.Begin))
		wantHeld(admin, "", 1)
		wantHeld(carts, "", 1)
		wantHeld(carts, "cart", 1)
		wantHeld(loans, "", 0)
		step(t, admin, "b", "ping", "right", client.WithAfter(client.Begin)) // it may be anybody's
		wantHeld(carts, "", 2)
		wantHeld(loans, "loan", 1)
	})
}

func TestAHeldStepFailsOnlyTheGateOfItsSender(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		admin, carts, loans := twoTeams(t)
		list := func(cl *client.Client, spec string) *spexv1.ListDeviationsResponse {
			resp, err := cl.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{Spec: spec})
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		step(t, carts, "taken", "ping", "right", client.WithAfter(client.Begin))
		step(t, carts, "unused", "ping", "right", client.WithAfter(client.Begin))
		mustInit(t, loans, "loan", "taken")
		for _, cl := range []*client.Client{admin, loans} {
			got := list(cl, "loan")
			if len(got.GetList()) > 0 || got.GetSummary().GetFailing() > 0 || strings.Contains(fmt.Sprint(got.GetBlindSpots()), "held step") {
				t.Errorf("the deviations of loan: %v", got)
			}
		}
		for _, cl := range []*client.Client{admin, carts} {
			got := list(cl, "cart")
			isListed := strings.Contains(fmt.Sprint(got.GetBlindSpots()), "permission_denied")
			if len(got.GetList()) > 0 || !isListed || got.GetSummary().GetGate() == "" {
				t.Errorf("the deviations of cart: %v", got)
			}
		}
		if got := list(admin, "cart").GetBlindSpots(); !strings.Contains(fmt.Sprint(got), "1 held step") {
			t.Errorf("not checked for cart: %v", got)
		}
	})
}

func TestATokenReadsNoHeldStepOfAnotherSpecification(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		admin, carts, loans := twoTeams(t)
		step(t, loans, "unborn", "foreclose", "right", client.WithAfter(client.Begin))
		for cl, reads := range map[*client.Client]bool{admin: true, loans: true, carts: false} {
			_, err := cl.Get(t.Context(), "unborn")
			if !errors.Is(err, client.ErrInstanceNotFound) || strings.Contains(err.Error(), "foreclose") != reads {
				t.Errorf("a caller that may read the step (%v) is told: %v", reads, err)
			}
		}
		mustInit(t, carts, "cart", "unborn")
		time.Sleep(time.Second)
		if got, err := carts.Get(t.Context(), "unborn"); err != nil || strings.Contains(got.String(), "foreclose") {
			t.Errorf("after it has taken the identifier, the other token reads %v, %v", got, err)
		}
	})
}

func TestATokenDisplacesNoMemoOfAnotherSpecification(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		_, carts, loans := twoTeams(t)
		keep := func(cl *client.Client, spec string, key int) {
			req := &spexv1.SetMemoRequest{Source: spec + "s", Specs: []string{spec}, Memo: &spexv1.Memo{Key: fmt.Sprint(key)}}
			if _, err := cl.SetMemo(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		keep(loans, "loan", 0)
		time.Sleep(time.Second)
		for key := range catalog.MaxMemos + 1 {
			keep(carts, "cart", key)
		}
		if memos, err := loans.ListMemos(t.Context(), "loans"); err != nil || len(memos) != 1 {
			t.Errorf("loan has %d memos: %v", len(memos), err)
		}
		if memos, err := carts.ListMemos(t.Context(), "carts"); err != nil || len(memos) != catalog.MaxMemos {
			t.Errorf("cart has %d memos: %v", len(memos), err)
		}
	})
}
